// Package cert makes TLS configurations from files, and follows the files. A certificate, key,
// CA or CRL that is replaced on disk is used from the next handshake on, without a restart.
// Open connections are not affected.
//
// # Types
//
//   - Files: the paths, and the names of their settings.
//   - Names: the allowed names. A validly signed certificate must have one of them.
//   - SelfSigned: a certificate and key that are generated if none are configured.
//   - Server, Client: the two sides of a connection. Both use Files.
//
// # Invariants
//
//   - There is no goroutine and no timer. Each handshake first checks the modification
//     times of the files. That costs one stat per file, which is cheap compared with a signature.
//   - Invalid files never replace valid ones. The last valid contents remain in use, and
//     the error is logged once.
//   - A session is resumed only if it began with the present files. When the files
//     change, every client sends its certificate again.
//   - No bytes of a key appear in a log or an error.
package cert
