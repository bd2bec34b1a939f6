package access

import (
	"context"
	"net/url"
	"strings"
)

// certificateScheme is the prefix of a forwarded authorization that names a user: that of a client
// certificate, which the leader cannot see, or that of a token that the follower has checked. No valid token contains a space.
const certificateScheme = "Certificate "

// Authorization returns a credential in the form in which a follower forwards it to the leader:
// a token as it is, or the name in the client certificate.
func (c Credential) Authorization() string {
	switch {
	case c.token == "" && c.name != "":
		return certificateScheme + url.QueryEscape(c.name)
	case strings.Contains(c.token, " "):
		return emptyToken // a client must not be able to forge certificateScheme
	}
	return c.token
}

// ForwardedAuthorization returns the authorization for a request to the leader. failed is the number of earlier requests.
//
// A simple token expires on each member that does not see it in use, so the leader may refuse a token that is valid
// here. Every second request therefore names the user, if the token is still valid after a barrier. The other requests
// have the token, because upstream and the first release accept no name.
func (g *Guard) ForwardedAuthorization(ctx context.Context, c Credential, failed int) string {
	if failed%2 == 1 && c.token != "" && g.c.Proposer.Barrier(ctx) == nil {
		if by, err := g.Permissions(g.c.View(), c); err == nil && by.Subject.User != "" {
			c = Credential{name: by.Subject.User}
		}
	}
	return c.Authorization()
}

// Authorized parses the result of Credential.Authorization. It trusts the other member with the
// name of a user, as raft trusts it with proposals in the name of any user.
func Authorized(authorization string) Credential {
	if escaped, ok := strings.CutPrefix(authorization, certificateScheme); ok {
		if name, err := url.QueryUnescape(escaped); err == nil && name != "" {
			return Credential{name: name}
		}
		return Credential{token: emptyToken}
	}
	return Credential{token: strings.TrimPrefix(authorization, "Bearer ")}
}
