package token

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A file of public keys that ends inside its second block is accepted at the start only.
func TestReload_RefusesACutBundle(t *testing.T) {
	first, second := pkix1(newEd(t)), pkix1(newEd(t))
	path := writeFile(t, "pub", slices.Concat(first, second, []byte("# -----BEGIN PUBLIC KEY-----\n")))
	config := must(Parse("jwt,sign-method=EdDSA,pub-key=" + path))
	whole := must(config.load())
	require.Len(t, must(config.reload(whole)).keys, 2)
	for _, n := range []int{3, 15, 50, len(second) - 3} {
		writeFile(t, path, slices.Concat(first, second[:n]))
		_, err := config.reload(whole)
		require.ErrorContains(t, err, path+": it is damaged")
		require.Len(t, must(config.reload(must(config.load()))).keys, 1, "the file was cut at the start")
	}
}
