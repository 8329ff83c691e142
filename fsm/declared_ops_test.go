package fsm

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/store"
)

// changesOf applies c to a new store in which the given keys exist, and returns the changes to users' keys.
func changesOf(t *testing.T, c command.Command, keys []string) (changes []command.Change) {
	state, err := store.OpenState(store.StateConfig{Dir: t.TempDir(), MaxData: 1 << 28})
	if err != nil {
		t.Fatal(err)
	}
	defer state.Close()
	machine := New(state, func(err error) { t.Errorf("%T: %v", c, err) })
	var now command.Stamp
	var index uint64
	apply := func(c command.Command) {
		index++
		entry := command.Append(logentry.NewEntry(0), c)
		logentry.SetTime(entry, now, time.Unix(0, 0))
		machine.Apply(&raft.Log{Index: index, Term: 1, Data: entry})
	}
	seed := &command.PutMany{KVs: []command.KV{{Key: "bystander"}}}
	for _, key := range keys {
		seed.KVs = append(seed.KVs, command.KV{Key: key + "/child"})
		if key != "" {
			seed.KVs = append(seed.KVs, command.KV{Key: key, Value: []byte("old")})
		}
	}
	apply(seed)
	apply(&command.SessionCreate{Session: command.Session{ID: "s"}})
	if u, ok := c.(*command.Unlock); ok {
		apply(&command.Lock{Key: u.Key, Session: u.Session})
	}
	if w, ok := c.(*command.Withdraw); ok { // it changes the key only during a turn that is not claimed
		apply(&command.SessionCreate{Session: command.Session{ID: "holder"}})
		apply(&command.Lock{Key: w.Key, Session: "holder"})
		apply(&command.Lock{Key: w.Key, Session: w.Session, Wait: true})
		now += command.Stamp(command.LockFreshness)
		apply(&command.Unlock{Key: w.Key, Session: "holder"})
	}
	if e, ok := c.(*command.Expire); ok && len(e.Deadlines) > 0 {
		apply(&command.Put{Key: e.Deadlines[0].Key, TTL: time.Duration(e.Deadlines[0].At)})
		now = e.Deadlines[0].At
	}
	seeded := state.Revision()
	apply(c)

	view, err := state.View()
	if err != nil {
		t.Fatal(err)
	}
	defer view.Close()
	err = view.ChangesAfter("", command.EndOf(seeded), view.Revision(), func(change command.Change) bool {
		change.Record.Key = strings.Clone(change.Record.Key)
		changes = append(changes, change)
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return changes
}

// ACLs, mirror protection, site policies and the quota all trust the operations that a command
// declares. This test compares them with the changes that the state machine really makes.
func TestOps_CoverEveryChangeThatACommandMakes(t *testing.T) {
	writes, wrote := map[command.Kind]bool{}, map[command.Kind]bool{}
	samples, err := os.ReadFile("../command/testdata/commands.ndjson")
	if err != nil || len(samples) == 0 {
		t.Fatalf("no samples: %v", err)
	}
	for line := range bytes.Lines(samples) {
		var sample struct {
			Encoded []byte
			Keys    []string
		}
		jsonErr := json.Unmarshal(line, &sample)
		p, _, err := command.DecodeProposal(sample.Encoded)
		if err = cmp.Or(jsonErr, err); err != nil {
			t.Fatal(err)
		}
		c := p.Command
		for op := range command.Ops(c) {
			writes[c.Kind()] = writes[c.Kind()] || op.Verb.Writes()
		}
		for _, change := range changesOf(t, c, sample.Keys) {
			key, declared := change.Record.Key, false
			for op := range command.Ops(c) {
				matches := op.Key == key || (op.Verb.IsTree() && strings.HasPrefix(key, op.Key))
				declared = declared || (matches && op.Verb.Writes() && op.Verb.Deletes() == change.Deleted)
			}
			wrote[c.Kind()] = true
			if !declared {
				t.Errorf("%T changed %q (deleted: %t) without declaring that", c, key, change.Deleted)
			}
		}
	}
	for kind, declared := range writes {
		if declared && !wrote[kind] {
			t.Errorf("no example of kind %d changed a key; add one that succeeds to everyCommand", kind)
		}
	}
}
