package cert

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSelfSigned_KeepsFilesThatItCannotRead(t *testing.T) {
	s := &SelfSigned{Dir: t.TempDir(), Hosts: []string{"localhost"}, Years: 1, Setting: "--auto-tls"}
	cert, key := s.paths()
	require.NoError(t, os.Symlink(cert, cert)) // a loop, so that reads fail for root, too
	require.ErrorContains(t, s.ensure(time.Now()), "--auto-tls: open "+cert)
	require.NoFileExists(t, key)
}
