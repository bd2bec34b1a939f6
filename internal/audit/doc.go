// Package audit writes the audit log: a file with a line of JSON for each request. Requests
// never wait for it. If the disk is too slow, records are dropped and counted.
//
// A line has these fields:
//
//   - time: RFC 3339, UTC
//   - user: absent if authentication is disabled or the request has no user
//   - address, rpc
//   - keys: each has "key" and, for a range, "range_end". If they are not text, the
//     names are "key_base64" and "range_end_base64". If they were truncated, "key_length"
//     and "range_end_length" have the original lengths.
//   - more: the number of keys after the first hundred
//   - lease
//   - names: users and roles in the request
//   - revision: the revision of the keys at the end of the request
//   - verdict: the gRPC code
//
// Values, passwords and tokens are never written.
package audit
