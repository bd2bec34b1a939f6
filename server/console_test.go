package server

import (
	"crypto/tls"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"etcd.alt/test/member"
)

// fetch returns the status and the body of a page.
func fetch(t *testing.T, c *http.Client, url string) (int, string) {
	t.Helper()
	res, err := c.Get(url)
	require.NoError(t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return res.StatusCode, string(b)
}

func TestConsole_IsOnClientURLs(t *testing.T) {
	m := start(t, testConfig(t))
	at := "http://" + m.ClientAddresses()[0].String()
	code, page := fetch(t, http.DefaultClient, at+"/console/")
	require.Equal(t, 200, code)
	require.Contains(t, page, "app.js")
	code, _ = fetch(t, http.DefaultClient, at+"/console")
	require.Equal(t, 200, code)
	code, unknown := fetch(t, http.DefaultClient, at+"/unknown")
	require.Equal(t, 404, code)
	code, root := fetch(t, http.DefaultClient, at+"/")
	require.Equal(t, 404, code)
	require.Equal(t, unknown, root)
	res, err := http.Get(at + "/console/")
	require.NoError(t, err)
	res.Body.Close()
	require.Contains(t, res.Header.Get("Content-Security-Policy"), "connect-src 'self' http://localhost:2379;")
}

func TestConsole_CanBeOff(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"console": func(c *Config) { c.EnableConsole = false },
		"gateway": func(c *Config) { c.EnableGRPCGateway = false },
	} {
		t.Run(name, func(t *testing.T) {
			c := testConfig(t)
			change(c)
			m := start(t, c)
			for _, path := range []string{"/console/", "/console"} {
				code, _ := fetch(t, http.DefaultClient, "http://"+m.ClientAddresses()[0].String()+path)
				require.Equal(t, 404, code, path)
			}
			c.ListenConsoleURLs = mustURLs("http://" + member.FreeAddress(t))
			require.ErrorContains(t, c.Validate(), "--enable-console and --enable-grpc-gateway are required, too")
		})
	}
}

// Its own listeners serve the console with all that it calls. The client URLs have the rest.
func TestListenConsoleURLs_TakeTheConsoleOffTheOthers(t *testing.T) {
	c := testConfig(t)
	c.ClientAutoTLS = true
	c.ListenClientURLs = mustURLs("http://" + member.FreeAddress(t) + ",https://" + member.FreeAddress(t))
	c.ListenConsoleURLs = mustURLs("http://" + member.FreeAddress(t) + ",https://" + member.FreeAddress(t))
	m := start(t, c)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true}}
	defer client.CloseIdleConnections()
	for i, scheme := range []string{"http://", "https://"} {
		clients, own := scheme+m.ClientAddresses()[i].String(), scheme+m.listeners.console[i].Addr().String()
		for _, path := range []string{"/console/", "/console", "/"} {
			code, _ := fetch(t, client, clients+path)
			require.Equal(t, 404, code, clients+path)
			code, page := fetch(t, client, own+path)
			require.Equal(t, 200, code, own+path)
			require.Contains(t, page, "app.js")
		}
		for _, at := range []string{clients, own} {
			code, _ := fetch(t, client, at+"/version")
			require.Equal(t, 200, code)
			res, err := client.Post(at+"/v3/kv/range", "application/json", strings.NewReader(`{"key":"YQ=="}`))
			require.NoError(t, err)
			res.Body.Close()
			require.Equal(t, 200, res.StatusCode)
		}
	}
}
