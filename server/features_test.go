package server

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFeatureGates_SwitchFields(t *testing.T) {
	for text, want := range map[string][3]bool{ // InitialCorruptCheck, CompactHashCheck, SetMemberLocalAddr
		"":                         {false, true, false},
		"CompactHashCheck=false":   {},
		"AllAlpha=false":           {},
		"InitialCorruptCheck=true": {true, true, false},
		" CompactHashCheck = true , SetMemberLocalAddr=1,": {false, true, true},
		"AllAlpha=true":                        {true, true, true},
		"SetMemberLocalAddr=0,AllAlpha=true":   {true, true, false},
		"AllBeta=true,FastLeaseKeepAlive=true": {false, true, false},
	} {
		c, _, err := Parse([]string{"--feature-gates=" + text}, nil, nil)
		require.NoError(t, err, text)
		require.Equal(t, want, [3]bool{c.InitialCorruptCheck, c.CompactHashCheck, c.SetMemberLocalAddr}, text)
	}
}

func TestFeatureGates_RefuseOtherNames(t *testing.T) {
	_, _, err := Parse([]string{"--feature-gates=Nonsense=true,CompactHashCheck=maybe"}, nil, nil)
	require.ErrorContains(t, err, `unrecognized feature gate "Nonsense"`)
	require.ErrorContains(t, err, `"CompactHashCheck=maybe": expected CompactHashCheck=true or CompactHashCheck=false`)
}

func TestFeatureGates_AddUpOverSeveralFlags(t *testing.T) {
	c, _, err := Parse([]string{"--feature-gates=InitialCorruptCheck=true,SetMemberLocalAddr=false", "--feature-gates=SetMemberLocalAddr=true"}, nil, nil)
	require.NoError(t, err)
	require.True(t, c.InitialCorruptCheck)
	require.True(t, c.SetMemberLocalAddr)
}
