// Package token issues and validates the tokens of logins. Other packages do not depend on the
// kind of token.
//
// # Terms
//
//   - Provider: issues and validates one kind of token. There are two kinds. Simple
//     tokens are random text; every member knows them, because logins are in the log.
//     JWTs carry their claims and a signature.
//   - Token: a valid token in memory. For each call, Good and Mismatch report whether
//     it is still valid, and still belongs to the user.
//   - Fingerprint: binds a token to a cluster, a user and the user's password at the
//     login.
//   - key set: the keys in use, with caches of the tokens that were accepted or refused
//     with them. When the files change, a new key set replaces it.
//
// # Invariants
//
//   - The cache has only facts that cannot change: that the signature is valid for this
//     key set, and the claims. Time, key set and password are checked on every call.
//   - A key has one algorithm: the configured one, or that of its own entry in a key
//     set. The header of a token only selects among the keys.
//   - Read and Good never read a file or wait for one. A goroutine of the provider
//     checks the key files every second.
//   - Clients without a login can use only limited memory and time here: a token has
//     at most 8 KiB, it is checked with at most 16 keys, and the caches have limits.
//   - No token, secret or key appears in a log or an error.
package token
