package sim

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPlanted runs with the bug of the patch SIM_PLANTED. The simulation that the patch names must fail within 200
// seeds, from SIM_SEED on. Its error must match the patch's report: the patch changes the course of each seed, so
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
	first := number(t, "SIM_SEED", 0)
	for seed := first; seed < first+200 && err == nil; seed++ {
		switch header[1] {
		case "member":
			_, err = Run(seed, 600, nil)
		case "cluster":
			_, err = RunCluster(seed, nil)
		case "restored":
			_, err = RunRestored(seed, nil)
		}
	}
	require.Error(t, err, "200 seeds did not find the planted bug")
	require.Regexp(t, header[2], err.Error(), "the error may have another cause than the planted bug")
	t.Logf("found: %.2000v", err)
}
