package member

import (
	"fmt"
	"os"
)

// Cluster starts a cluster of n members of this program, with empty data directories, and
// returns when all of them serve.
func Cluster(kind Kind, n int) ([]*Member, error) {
	var last error
	for range portTries {
		members, err := cluster(kind, n)
		if err == nil {
			return members, nil
		}
		last = err
		for _, m := range members {
			m.Close()
		}
		if !taken(err) {
			break
		}
	}
	return nil, last
}

// cluster makes one attempt to start a cluster. The caller must close the returned members even if err
// is not nil.
func cluster(kind Kind, n int) (members []*Member, err error) {
	peers := map[string]string{}
	for i := range n {
		m := &Member{}
		if m.address, m.peerAddress, err = freeAddresses(); err != nil {
			return members, err
		}
		if m.proxyAddress, _, err = freeAddresses(); err != nil {
			return members, err
		}
		if m.dir, err = os.MkdirTemp("", "etcd-cluster-"); err != nil {
			return members, err
		}
		members = append(members, m)
		peers[fmt.Sprint("m", i)] = m.peerAddress
	}
	for i, m := range members {
		m.kind = kind.inCluster(fmt.Sprint("m", i), peers)
	}
	return members, Up(members...)
}

// Up starts stopped members with their data, and returns when all serve. It launches all of them
// before it waits, because a member of a cluster cannot serve alone.
func Up(members ...*Member) error {
	for _, m := range members {
		if err := m.launch(); err != nil {
			return err
		}
	}
	for _, m := range members {
		if err := m.serves(); err != nil {
			return err
		}
	}
	return nil
}
