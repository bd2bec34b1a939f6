package history

import "fmt"

// JudgeCached checks that the operations of clients with caches are linearizable. Each operation must concern one key. changes has
// the changes of these keys by revision, up to the revision last.
//
// A cached answer has an old revision, and is still right as long as its key is unchanged. So JudgeCached checks the order for
// each key by itself, with the revision of the key's version in place of that of the answer.
func JudgeCached(ops []*Op, changes map[int64]Change, last int64) error {
	l := NewLedger()
	for revision := int64(2); revision <= last; revision++ {
		l.append(revision, changes[revision]) // other revisions count for the empty key
	}
	byKey := map[string][]*Op{}
	for _, o := range ops {
		if o.Outcome != Answered {
			continue
		}
		if err := l.checkAnswer(o); err != nil {
			return err
		}
		if o.changes() && changes[o.Revision] != o.change() {
			return fmt.Errorf("an acknowledged write is lost: %v", o)
		}
		atVersion := *o
		atVersion.Revision = l.version(o.Key, o.Revision).Mod
		byKey[o.Key] = append(byKey[o.Key], &atVersion)
	}
	for _, answered := range byKey {
		if err := checkOrder(answered, nil); err != nil {
			return err
		}
	}
	return nil
}
