// Package member has the membership of a cluster: ids, members, alarms, and the cluster's version.
//
// A View is immutable and is published with the rest of the state. The next View is a pure function of the present
// one and a replicated request. The state machine writes changes of the View to the store in the same batch as the
// other effects of the entries.
package member
