package sim

import (
	"os"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// plantedSeeds is the number of seeds within which a planted bug must be found.
const plantedSeeds = 200

// TestPlanted runs with the bug of the patch SIM_PLANTED. The simulation that the patch names must fail within
// plantedSeeds, from SIM_SEED on. Its error must match the patch's report: the patch changes the course of each seed, so
// another error may be a real bug that the same seed does not meet without the patch.
func TestPlanted(t *testing.T) {
	path := os.Getenv("SIM_PLANTED")
	if path == "" {
		t.Skip("no bug is planted; make planted does that")
	}
	patch, err := os.ReadFile(path)
	require.NoError(t, err)
	header := regexp.MustCompile(`(?m)^Simulation: (member|cluster|restored)\nReport: (.+)$`).FindStringSubmatch(string(patch))
	require.NotNil(t, header, "%s needs the lines Simulation and Report", path)
	first, hint := number(t, "SIM_SEED", 0), seedHint(t, patch)
	for i := uint64(0); i < plantedSeeds && err == nil; i++ {
		seed := first + (hint+i)%plantedSeeds
		switch header[1] {
		case "member":
			_, err = Run(seed, 600, nil)
		case "cluster":
			_, err = RunCluster(seed, nil)
		case "restored":
			_, err = RunRestored(seed, nil)
		}
	}
	require.Error(t, err, "%d seeds did not find the planted bug", plantedSeeds)
	require.Regexp(t, header[2], err.Error(), "the error may have another cause than the planted bug")
	t.Logf("found: %.2000v", err)
}

// seedHint returns the number in the patch's line Hint, or 0. The search begins there and wraps around, so an outdated
// hint only costs time.
func seedHint(t *testing.T, patch []byte) uint64 {
	t.Helper()
	line := regexp.MustCompile(`(?m)^Hint: (.*)$`).FindSubmatch(patch)
	if line == nil {
		return 0
	}
	hint, err := strconv.ParseUint(string(line[1]), 10, 32)
	require.NoError(t, err, "the line Hint needs a seed")
	return hint
}
