package history

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJudgeCached(t *testing.T) {
	changes := map[int64]Change{2: {Key: "a", Value: "1"}, 4: {Key: "b", Value: "2"}, 5: {Key: "a", Deleted: true}}
	first := []KV{{Key: "a", Value: "1", Create: 2, Mod: 2, Version: 1}}
	for name, c := range map[string]struct {
		op    Op
		wrong string
	}{
		"cached beside a write of another key": {Op{Kind: Get, Call: 25, Revision: 3, Found: first}, ""},
		"cached during the deletion":           {Op{Kind: Get, Call: 35, Revision: 3, Found: first}, ""},
		"cached after the deletion":            {Op{Kind: Get, Call: 45, Revision: 3, Found: first}, "older"},
		"missing too early":                    {Op{Kind: Get, Call: 25, Revision: 3}, "what was there"},
		"a put without a change":               {Op{Kind: Put, Value: "3", Call: 5, Revision: 3, Found: first}, "lost"},
	} {
		c.op.Key, c.op.Outcome, c.op.Return = "a", Answered, c.op.Call+1
		err := JudgeCached([]*Op{
			{Kind: Put, Key: "b", Value: "2", Call: 10, Return: 20, Outcome: Answered, Revision: 4},
			{Kind: Delete, Key: "a", Call: 30, Return: 40, Outcome: Answered, Revision: 5, Succeeded: true, Found: first},
			&c.op,
		}, changes, 5)
		if c.wrong == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.wrong, name)
		}
	}
}
