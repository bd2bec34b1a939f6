package token

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// JSON needs six bytes for some characters, so a valid user name may not fit into a token.
func TestIssue_MakesNoTokenThatReadRefuses(t *testing.T) {
	p, _, _ := start(t, "jwt,sign-method=HS256,priv-key="+writeFile(t, "secret", []byte("a secret of thirty-two bytes, ok")))
	for _, c := range []struct {
		character string
		n         int
		fits      bool
	}{{"a", 4096, true}, {"<", 700, true}, {"<", 1000, false}, {"\x01", 1000, false}, {`"`, 4096, false}} {
		text, err := p.Issue(Login{User: strings.Repeat(c.character, c.n), Revision: 7})
		if c.fits {
			require.NoError(t, err)
		}
		if err != nil {
			require.ErrorContains(t, err, "the user name is too long")
			continue
		}
		_, err = p.Read(text)
		require.NoError(t, err, "%d times %q, in a token of %d bytes", c.n, c.character, len(text))
	}
}
