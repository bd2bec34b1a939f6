package token

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestShownPath_HidesOnlyPossibleSecrets(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("secrets", 0o700))
	require.NoError(t, os.WriteFile("the-secret-of-today", nil, 0o600))
	for _, path := range []string{
		"", "short", "the-secret-of-today", "secrets/missing/hmac", "missing/jwt_RS256.key", "./a-missing-secret-file", "~/etcd/jwt-secret",
		filepath.Join(t.TempDir(), "missing"),
	} {
		require.Equal(t, path, ShownPath(path))
	}
	for _, secret := range []string{
		"0123456789abcdef", "correct.horse.battery.staple", "q8Zr/1mK+w0Yc3/Xv7TtNw==", "/8Zr/1mK+w0Yc3/Xv7TtNw==",
	} {
		require.Equal(t, hiddenPath, ShownPath(secret), secret)
	}
}

func TestShown_KeepsTheNamesOfUnknownOptions(t *testing.T) {
	for spec, want := range map[string]string{
		"simple,token-ttl=300000s":              "simple,token-ttl=300000s",
		"jwt,priv_key=q8Zr/1mK+w0Yc3/Xv7TtNw==": "jwt,priv_key=" + hiddenPath,
		"jwt,abcdefghijklmn==":                  "jwt," + hiddenPath,
		"jwt,Tr0ub4dor=and3horses":              "jwt," + hiddenPath,
	} {
		require.Equal(t, want, Shown(spec))
	}
}

func TestNew_DoesNotPrintASecretThatReplacesItsPath(t *testing.T) {
	const secret = "q8Zr/1mK+w0Yc3/Xv7TtNw=="
	right := writeFile(t, "secret", []byte(secret))
	for option, options := range map[string]string{"priv-key": "priv-key=", "other-secret": "priv-key=" + right + ",other-secret="} {
		c := must(Parse("jwt,sign-method=HS256," + options + secret))
		_, err := New(Options{Config: c})
		require.ErrorContains(t, err, option+" "+hiddenPath)
		require.Equal(t, "jwt,sign-method=HS256,"+options+hiddenPath, c.String())
	}
}
