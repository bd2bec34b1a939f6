package peer

import (
	"context"
	"encoding/json"
	"net/http"
)

// pathPosition is an addition of this program. Upstream and earlier versions answer 404.
const pathPosition = "/members/position"

// Position is the last entry that a member has applied, and its revision after that entry.
type Position struct {
	Member   uint64 `json:"id"`
	Applied  uint64 `json:"applied"`
	Revision int64  `json:"revision"`
}

// Contradicts reports whether two positions cannot belong to one history, in which an entry raises the revision by one at most.
// A member that has applied nothing contradicts no other: it may be waiting for a snapshot.
func (p Position) Contradicts(other Position) bool {
	if p.Applied > other.Applied {
		p, other = other, p
	}
	return p.Applied > 0 && (other.Revision < p.Revision || uint64(other.Revision-p.Revision) > other.Applied-p.Applied)
}

func (m Management) servePosition(w http.ResponseWriter, r *http.Request) {
	if allow(w, r, http.MethodGet) {
		m.name(w)
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(m.Position()) // an error means that the connection is lost
	}
}

// Position returns the position of the member.
func (c *Client) Position(ctx context.Context, url string) (Position, error) {
	a, err := c.ask(ctx, http.MethodGet, url, pathPosition, nil, nil)
	if err != nil {
		return Position{}, err
	}
	var p Position
	err = a.decode(pathPosition, &p)
	return p, err
}
