// Package network is a proxy between members that run as processes on one machine. It disturbs
// their connections as real networks do: with one-way and two-way cuts, with delays, with
// bytes that arrive late, and with resets.
//
// Every member has a door, the address that it advertises to the others. Behind it is the
// address on which the member listens. The header X-Server-From in the first request of a
// connection has the ID of the dialing member, so each ordered pair of members has a link of
// its own. A link carries the bytes in one direction, whichever side has dialed. If member 0
// writes to a stream that member 1 has dialed, the bytes use the link from 0 to 1, like the
// requests of member 0.
//
// Requests without that header pass, as long as no link of the requested member is cut.
package network
