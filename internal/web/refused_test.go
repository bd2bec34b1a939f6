package web

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/internal/rpc"
)

const (
	twoRenewals = `{"ID":"7"}{"ID":"8"}`
	twoAnswers  = `{"result":{"ID":"7","TTL":"5"}}` + "\n" + `{"result":{"ID":"8","TTL":"5"}}` + "\n"
)

func TestGateway_AnswersTheRequestsBeforeARefusedOne(t *testing.T) {
	url := serve(t, []rpc.Method{{Path: "/etcdserverpb.Lease/LeaseKeepAlive", Stream: keepAlive}})
	for name, c := range map[string]struct{ refused, code string }{
		"no JSON":     {`{]`, "3"},
		"wrong type":  {`{"ID":"x"}`, "3"},
		"above limit": {`{"x":"` + strings.Repeat("A", 4<<10) + `"}`, "8"},
	} {
		for protocol, client := range clients(t) {
			t.Run(name+" "+protocol, func(t *testing.T) {
				res, err := client.Post(url+"/v3/lease/keepalive", "application/json", strings.NewReader(twoRenewals+c.refused+`{"ID":"9"}`))
				require.NoError(t, err)
				defer res.Body.Close()
				lines, err := io.ReadAll(res.Body)
				require.NoError(t, err)
				require.Contains(t, string(lines), twoAnswers+`{"error":{"code":`+c.code+",")
				require.Equal(t, 3, strings.Count(string(lines), "\n"))
			})
		}
	}
}
