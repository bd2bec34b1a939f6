package server

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	pb "etcd.alt/api/etcdserverpb"
	"etcd.alt/test/member"
)

// A deployment is how a tool starts a member. In its texts, {client}, {peer} and
// {metrics} stand for ports, {dir} for a directory, and {cert}, {key} and {ca} for files.
type deployment struct {
	args, env, file string
	https           bool // clients use TLS and have a certificate
}

var deployments = map[string]deployment{
	"kubeadm": {https: true, args: `--advertise-client-urls=https://127.0.0.1:{client}
		--cert-file={cert} --client-cert-auth=true --data-dir={dir}/data --feature-gates=InitialCorruptCheck=true
		--initial-advertise-peer-urls=https://127.0.0.1:{peer} --initial-cluster=node=https://127.0.0.1:{peer} --key-file={key}
		--listen-client-urls=https://127.0.0.1:{client} --listen-metrics-urls=http://127.0.0.1:{metrics} --listen-peer-urls=https://127.0.0.1:{peer}
		--name=node --peer-cert-file={cert} --peer-client-cert-auth=true --peer-key-file={key} --peer-trusted-ca-file={ca}
		--snapshot-count=10000 --trusted-ca-file={ca} --watch-progress-notify-interval=5s`},
	"k3s and rke2": {https: true, file: `name: server-1
data-dir: {dir}/data
listen-client-urls: https://127.0.0.1:{client}
listen-client-http-urls: https://127.0.0.1:{http}
listen-metrics-urls: http://127.0.0.1:{metrics}
listen-peer-urls: https://127.0.0.1:{peer}
advertise-client-urls: https://127.0.0.1:{client}
initial-advertise-peer-urls: https://127.0.0.1:{peer}
initial-cluster: server-1=https://127.0.0.1:{peer}
initial-cluster-state: new
heartbeat-interval: 500
election-timeout: 5000
snapshot-count: 10000
logger: zap
log-outputs: [stderr]
watch-progress-notify-interval: 5000000000
socket-options: {reuse-address: true, reuse-port: true}
client-transport-security: {cert-file: {cert}, key-file: {key}, client-cert-auth: true, trusted-ca-file: {ca}}
peer-transport-security: {cert-file: {cert}, key-file: {key}, client-cert-auth: true, trusted-ca-file: {ca}}
`},
	"kubespray": {https: true, env: `ETCD_DATA_DIR={dir}/data ETCD_ADVERTISE_CLIENT_URLS=https://127.0.0.1:{client}
		ETCD_INITIAL_ADVERTISE_PEER_URLS=https://127.0.0.1:{peer} ETCD_INITIAL_CLUSTER_STATE=new ETCD_METRICS=basic
		ETCD_LISTEN_CLIENT_URLS=https://127.0.0.1:{client} ETCD_ELECTION_TIMEOUT=5000 ETCD_HEARTBEAT_INTERVAL=250 ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd
		ETCD_LISTEN_PEER_URLS=https://127.0.0.1:{peer} ETCD_NAME=etcd1 ETCD_INITIAL_CLUSTER=etcd1=https://127.0.0.1:{peer}
		ETCD_AUTO_COMPACTION_RETENTION=8 ETCD_SNAPSHOT_COUNT=100000 ETCD_QUOTA_BACKEND_BYTES=2147483648 ETCD_MAX_REQUEST_BYTES=1572864
		ETCD_LOG_LEVEL=info ETCD_MAX_SNAPSHOTS=5 ETCD_MAX_WALS=5 ETCD_TRUSTED_CA_FILE={ca} ETCD_CERT_FILE={cert} ETCD_KEY_FILE={key}
		ETCD_CLIENT_CERT_AUTH=true ETCD_PEER_TRUSTED_CA_FILE={ca} ETCD_PEER_CERT_FILE={cert} ETCD_PEER_KEY_FILE={key} ETCD_PEER_CLIENT_CERT_AUTH=True`},
	"OpenShift": {https: true, env: `ETCD_SOCKET_REUSE_ADDRESS=true ETCD_QUOTA_BACKEND_BYTES=8589934592 ETCD_HEARTBEAT_INTERVAL=100
		ETCD_ELECTION_TIMEOUT=1000 ETCD_INITIAL_CLUSTER_STATE=new ETCD_NAME=master-0 ETCD_DATA_DIR={dir}/data`,
		args: `--logger=zap --log-level=info --snapshot-count=10000 --initial-advertise-peer-urls=https://127.0.0.1:{peer}
		--initial-cluster=master-0=https://127.0.0.1:{peer} --cert-file={cert} --key-file={key} --trusted-ca-file={ca} --client-cert-auth=true
		--peer-cert-file={cert} --peer-key-file={key} --peer-trusted-ca-file={ca} --peer-client-cert-auth=true
		--advertise-client-urls=https://127.0.0.1:{client} --listen-client-urls=https://127.0.0.1:{client},unixs://{dir}/s
		--listen-peer-urls=https://127.0.0.1:{peer} --metrics=extensive --listen-metrics-urls=https://127.0.0.1:{metrics}`},
	"Milvus": {args: `-advertise-client-urls=http://127.0.0.1:{client} -listen-client-urls http://127.0.0.1:{client} --data-dir {dir}/data
		-listen-peer-urls=http://127.0.0.1:{peer}`,
		env: "ETCD_AUTO_COMPACTION_MODE=revision ETCD_AUTO_COMPACTION_RETENTION=1000 ETCD_QUOTA_BACKEND_BYTES=4294967296 ETCD_SNAPSHOT_COUNT=50000"},
	"Vitastor": {args: `--data-dir {dir}/data --advertise-client-urls http://127.0.0.1:{client} --listen-client-urls http://127.0.0.1:{client}
		--listen-peer-urls http://127.0.0.1:{peer} --max-txn-ops=100000 --max-request-bytes=104857600`},
	"a temporary member with a socket for peers": {args: `--data-dir={dir}/data --advertise-client-urls=http://127.0.0.1:{client}
		--listen-client-urls=http://127.0.0.1:{client} --listen-peer-urls=unix://{dir}/s --initial-advertise-peer-urls=unix://{dir}/s
		--name=restore --initial-cluster=restore=unix://{dir}/s`},
	"a sample file, filled in": {file: `# One member for a small cluster.
name: 'default'
data-dir: {dir}/data
wal-dir: {dir}/wal
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://127.0.0.1:{peer}
listen-client-urls: http://127.0.0.1:{client}
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://127.0.0.1:{peer}
advertise-client-urls: http://127.0.0.1:{client}
discovery-srv:
discovery-fallback: 'proxy'
discovery-config: {token: , client: {endpoints: []}}
initial-cluster: default=http://127.0.0.1:{peer}
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
  allowed-cn:
  allowed-hostname:
self-signed-cert-validity: 1
log-level: info
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
`},
}

func TestDeployments_StartAMember(t *testing.T) {
	t.Parallel()
	ca := member.NewAuthority(t, "ca")
	cert, key := ca.Issue("member")
	for name, d := range deployments {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, err := os.MkdirTemp("", "deploy") // a short path, for the socket
			require.NoError(t, err)
			defer os.RemoveAll(dir)
			port := func() string { return strings.TrimPrefix(member.FreeAddress(t), "127.0.0.1:") }
			client := port()
			fill := strings.NewReplacer("{dir}", dir, "{cert}", cert, "{key}", key, "{ca}", ca.File(),
				"{client}", client, "{http}", port(), "{peer}", port(), "{metrics}", port()).Replace
			args := strings.Fields(fill(d.args))
			if d.file != "" {
				path := filepath.Join(dir, "etcd.yml")
				require.NoError(t, os.WriteFile(path, []byte(fill(d.file)), 0o600))
				args = append(args, "--config-file", path)
			}
			c, warnings, err := Parse(args, strings.Fields(fill(d.env)), nil)
			require.NoError(t, err)
			for _, w := range warnings {
				require.Regexp(t, `ETCD_SNAPSHOT_COUNT=50000 has no effect|unrecognized key "discovery-fallback"|=104857600 counts as 67108864`, w)
			}
			core, logged := observer.New(zapcore.WarnLevel)
			m, err := Start(t.Context(), c, zap.New(core))
			require.NoError(t, err)
			defer m.Close()
			identity := plain()
			if d.https {
				identity = credentials.NewTLS(ca.Client(cert, key))
			}
			conn, err := grpc.NewClient("passthrough:///127.0.0.1:"+client, grpc.WithTransportCredentials(identity))
			require.NoError(t, err)
			defer conn.Close()
			require.NoError(t, put(t, conn, "a", 1))
			require.NoError(t, m.Close())
			for _, name := range []string{"snap", "wal"} { // scripts delete a data directory without them
				require.DirExists(t, filepath.Join(c.directory(), "member", name))
			}
			for _, e := range logged.All() {
				require.NotContains(t, fmt.Sprint(e.Message, e.ContextMap()), "--", "there is no warning about a setting")
			}
		})
	}
}

func TestMemberAdd_IsRefusedWhileAMemberHasASocket(t *testing.T) {
	t.Parallel() // the test mostly waits
	c := clusterOf(t, 1)[0]
	second := joins(t, "second", []*Config{c})
	c.InitialCluster, c.InitialAdvertisePeerURLs = "", mustURLs("unix://peers:1")
	root := somebody{t: t, conn: dial(t, start(t, c))}
	add := &pb.MemberAddRequest{PeerURLs: urlStrings(second.ListenPeerURLs)}
	_, err := ask[pb.MemberAddResponse](root, "Cluster/MemberAdd", add)
	require.ErrorContains(t, err, "has a socket as its peer URL")
	id := must[pb.MemberListResponse](root, "Cluster/MemberList", &pb.MemberListRequest{}).Members[0].ID
	must[pb.MemberUpdateResponse](root, "Cluster/MemberUpdate", &pb.MemberUpdateRequest{ID: id, PeerURLs: urlStrings(c.ListenPeerURLs)})
	must[pb.MemberAddResponse](root, "Cluster/MemberAdd", add)
	require.NoError(t, put(t, dial(t, startAll(t, []*Config{second})[0]), "k", 1), "the new member reaches the first one without its restart")
}
