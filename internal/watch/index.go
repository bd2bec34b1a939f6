package watch

// group has the watchers of one key, or of one range.
type group struct {
	watchers []*watcher
	deferred uint64 // the last batch of Step that none of them gets live
}

// index finds the watchers of a key.
type index struct {
	keys   map[string]*group
	ranges tree
}

func newIndex() *index { return &index{keys: map[string]*group{}} }

// add adds a watcher and returns its group and its place there.
func (x *index) add(w *watcher) (g *group, slot int) {
	if w.ranged {
		g = x.ranges.at(w.span)
	} else if g = x.keys[w.span.lo]; g == nil {
		g = &group{}
		x.keys[w.span.lo] = g
	}
	g.watchers = append(g.watchers, w)
	return g, len(g.watchers) - 1
}

// place adds a watcher and records its group and slot, which remove needs. A watcher can be
// placed in only one index.
func (x *index) place(w *watcher) { w.group, w.slot = x.add(w) }

// remove removes a watcher that was added with place.
func (x *index) remove(w *watcher) {
	g := w.group
	end := len(g.watchers) - 1
	moved := g.watchers[end]
	g.watchers[w.slot], moved.slot = moved, w.slot
	g.watchers[end] = nil
	g.watchers = g.watchers[:end]
	if w.group = nil; end > 0 {
		return
	}
	if w.ranged {
		x.ranges.remove(w.span)
	} else {
		delete(x.keys, w.span.lo)
	}
}

// groups appends the groups that contain a key.
func (x *index) groups(to []*group, key string) []*group {
	if g := x.keys[key]; g != nil {
		to = append(to, g)
	}
	if x.ranges.root != nil {
		x.ranges.root.around(key, func(g *group) { to = append(to, g) })
	}
	return to
}
