// Package languages runs clients in languages other than Go against a member, with TLS and a user:
// python3-etcd3 and etcd3gw for Python, and etcd3 for JavaScript.
package languages
