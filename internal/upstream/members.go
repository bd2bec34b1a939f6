package upstream

import (
	"encoding/json"
	"fmt"
	"strconv"

	"etcd.alt/internal/member"
)

// Members returns the members of a cluster in the format of upstream's snapshots: an etcd v2 store tree, as JSON.
func Members(v *member.View) ([]byte, error) {
	t := tree{}
	members := t.dir("/0/members")
	for _, m := range v.Members {
		path := "/0/members/" + strconv.FormatUint(m.ID, 16)
		raft, err := json.Marshal(struct {
			PeerURLs []string `json:"peerURLs"`
			Learner  bool     `json:"isLearner,omitempty"`
		}{m.PeerURLs, m.Learner})
		if err != nil {
			return nil, err
		}
		attributes, err := json.Marshal(struct {
			Name       string   `json:"name,omitempty"`
			ClientURLs []string `json:"clientURLs,omitempty"`
		}{m.Name, m.ClientURLs})
		if err != nil {
			return nil, err
		}
		one := t.dir(path)
		one.Children["raftAttributes"] = t.value(path+"/raftAttributes", string(raft))
		one.Children["attributes"] = t.value(path+"/attributes", string(attributes))
		members.Children[strconv.FormatUint(m.ID, 16)] = one
	}
	cluster := dir("/0", map[string]*node{"members": members})
	if len(v.Removed) > 0 {
		removed := t.dir("/0/removed_members")
		for _, id := range v.Removed {
			removed.Children[strconv.FormatUint(id, 16)] = t.value(fmt.Sprintf("/0/removed_members/%x", id), "")
		}
		cluster.Children["removed_members"] = removed
	}
	if v.Version != "" {
		cluster.Children["version"] = t.value("/0/version", v.Version)
	}
	return json.Marshal(map[string]any{
		"Root":           dir("/", map[string]*node{"0": cluster, "1": dir("/1", map[string]*node{})}),
		"CurrentIndex":   t.index,
		"CurrentVersion": 2,
		"Stats":          map[string]int{},
		"WatcherHub": map[string]any{"EventHistory": map[string]any{
			"Queue":      map[string]any{"Events": make([]*struct{}, eventHistory), "Size": 0, "Front": 0, "Back": 0, "Capacity": eventHistory},
			"StartIndex": t.index, "LastIndex": t.index,
		}},
	})
}

// eventHistory is the capacity of upstream's event queue. The snapshot must have all slots,
// because the receiver writes into the queue that it decodes.
const eventHistory = 1000

type node struct {
	Path                        string
	CreatedIndex, ModifiedIndex uint64
	ExpireTime                  string
	Value                       string
	Children                    map[string]*node // nil for a value
}

// never is the ExpireTime of a node that does not expire.
const never = "0001-01-01T00:00:00Z"

func dir(path string, children map[string]*node) *node {
	return &node{Path: path, ExpireTime: never, Children: children}
}

// tree creates the nodes of an etcd v2 store tree, and gives each the next index.
type tree struct{ index uint64 }

func (t *tree) dir(path string) *node {
	t.index++
	n := dir(path, map[string]*node{})
	n.CreatedIndex, n.ModifiedIndex = t.index, t.index
	return n
}

func (t *tree) value(path, value string) *node {
	n := t.dir(path)
	n.Value, n.Children = value, nil
	return n
}
