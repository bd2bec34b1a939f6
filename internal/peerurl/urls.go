// Package peerurl reads and compares the URLs of members, and reads the members of a new
// cluster from --initial-cluster.
package peerurl

import (
	"fmt"
	"net"
	"net/url"
	"sort"
	"strings"
)

// Parse reads a comma-separated list of URLs, and sorts them.
func Parse(s string) ([]url.URL, error) {
	var us []url.URL
	for part := range strings.SplitSeq(s, ",") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		u, err := url.Parse(part)
		if err != nil {
			return nil, err
		}
		switch u.Scheme {
		case "http", "https":
			if _, _, err := net.SplitHostPort(u.Host); err != nil {
				return nil, fmt.Errorf("URL address does not have the form \"host:port\": %s", part)
			}
			if u.Path != "" {
				return nil, fmt.Errorf("URL must not contain a path: %s", part)
			}
		case "unix", "unixs":
			if u.Host == "" && u.Path == "" {
				return nil, fmt.Errorf("URL has no socket: %s", part)
			}
			if u.User != nil {
				return nil, fmt.Errorf("URL has an @ in it, and a socket must be a file: %s", part)
			}
		default:
			return nil, fmt.Errorf("URL scheme must be http, https, unix, or unixs: %s", part)
		}
		us = append(us, *u)
	}
	sort.Slice(us, func(i, j int) bool { return us[i].String() < us[j].String() })
	return us, nil
}

func texts(us []url.URL) (all []string) {
	for _, u := range us {
		all = append(all, u.String())
	}
	return all
}
