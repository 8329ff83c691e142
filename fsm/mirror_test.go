package fsm

import (
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func mirrorOf(id, prefix string, except ...string) *command.MirrorSet {
	return &command.MirrorSet{Mirror: command.Mirror{ID: id, Scope: command.Scope{Prefix: prefix, Except: except}}}
}

func transferOf(mirror, expect, cursor, key string) *command.RemoteCopy {
	return &command.RemoteCopy{Mirror: mirror, Expect: []byte(expect), Cursor: []byte(cursor), Writes: []command.CopiedWrite{{Key: key, Value: []byte(cursor)}}}
}

func TestMirror_RejectsAllOtherWritesToItsKeys(t *testing.T) {
	txnOf := func(verb command.Verb, key string) *command.Txn {
		return &command.Txn{Ops: []command.TxnOp{{Verb: verb, Key: key}}}
	}
	release, failed := mirrorOf("m", "a/", "own/"), errors.New("its condition fails")
	release.Release = true
	steps := []struct {
		name    string
		command command.Command
		want    error
	}{
		{"a key before the mirror", putOf("a/k", "", 0), nil},
		{"the mirror", mirrorOf("m", "a/", "own/"), nil},
		{"a put", putOf("a/k", "", 0), command.ErrMirrored},
		{"a delete", &command.Delete{Key: "a/k"}, command.ErrMirrored},
		{"a tree above", &command.DeleteTree{}, command.ErrMirrored},
		{"a tree below", txnOf(command.VerbDeleteTree, "a/b/"), command.ErrMirrored},
		{"one of many", &command.PutMany{KVs: []command.KV{{Key: "b"}, {Key: "a/k"}}}, command.ErrMirrored},
		{"a lock", txnOf(command.VerbLock, "a/k"), command.ErrMirrored},
		{"once", &command.Once{Key: "o", Limit: 1 << 20, Command: putOf("a/k", "", 0)}, command.ErrMirrored},
		{"a send", transferOf("", "", "", "a/k"), command.ErrMirrored},
		{"a read", txnOf(command.VerbGet, "a/k"), nil},
		{"what is left out", &command.DeleteTree{Prefix: "a/own/"}, nil},
		{"a second owner above", mirrorOf("n", ""), command.ErrMirrored},
		{"a second owner below", mirrorOf("n", "a/b/"), command.ErrMirrored},
		{"its name for other keys", mirrorOf("m", "b/"), command.ErrMirrored},
		{"an owner of what is left out", mirrorOf("n", "a/own/"), nil},
		{"that one's write", transferOf("n", "", "1", "a/k"), command.ErrMirrored},
		{"its own write", transferOf("m", "", "1", "a/k"), nil},
		{"the next", transferOf("m", "1", "2", "a/k"), nil},
		{"the first once more", transferOf("m", "", "1", "a/k"), failed},
		{"its end", release, nil},
		{"its write after that", transferOf("m", "", "3", "a/k"), failed},
		{"a session", &command.SessionCreate{Session: command.Session{ID: "s"}}, nil},
		{"a lock after that", &command.Put{Key: "a/k", Mode: command.PutAcquire, Session: "s"}, nil},
		{"a mirror over that lock", mirrorOf("m", "a/", "own/"), command.ErrInvalidJob},
	}
	// The list of mirrors is cached between batches, so the steps are also applied together in one
	// entry.
	var all []command.Command
	for _, step := range steps {
		all = append(all, step.command)
	}
	one, _ := newFSM(t)
	together := apply(t, one, entry(1, 1, all...))
	f, _ := newFSM(t)
	for i, step := range steps {
		for _, res := range []command.Result{together[i], apply(t, f, entry(uint64(i+1), 1, step.command))[0]} {
			if res.Err == nil && !res.OK {
				res.Err = failed
			}
			if !errors.Is(res.Err, step.want) {
				t.Errorf("%s: %v, want %v", step.name, res.Err, step.want)
			}
		}
	}
}
