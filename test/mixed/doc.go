// Package mixed runs clusters in which some members run this program and some an upstream etcd 3.6 or 3.7.
// ETCD_PEER names the binary of the latter; without it the test is skipped.
//
// Each side leads for a while. Members are killed, stopped and replaced, while keys, leases, users and
// roles change through any of them, with authentication on and off. All members must have the same hash
// after every thousandth revision. After each round, and after each single change of users or leases,
// they must have the same leases with their keys, and the same users, roles and auth revision.
//
// Another test moves a cluster from upstream to this program and back, with snapshots in both directions.
package mixed
