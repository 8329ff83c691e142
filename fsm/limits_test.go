package fsm

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// The largest writes that the API accepts into the log.
const (
	maxOps      = 128
	maxCommands = 1024 // per entry
	maxTxnBytes = 512 << 10
)

// atLimits generates commands of one kind that are as large as the API allows. shape drives its
// choices. The first byte decides how many operations a transaction has. The other bytes are used
// in a cycle, and each selects a verb, a key or a size.
type atLimits struct {
	kind  byte
	shape []byte
	at    int
}

func (l *atLimits) next(n int) int {
	if len(l.shape) < 2 {
		return 0
	}
	l.at++
	return int(l.shape[1+(l.at-1)%(len(l.shape)-1)]) % n
}

// longKey returns a key of nearly the maximum length. The fuzz target creates the keys for i below
// 256.
func longKey(i int) string {
	return fmt.Sprintf("t/%04d/", i) + strings.Repeat("d/", (command.MaxKey-7)/2)
}

func (l *atLimits) key() string { return longKey(l.next(128) * 3) }

func (l *atLimits) prefix() string {
	return []string{"", "t/", "t/00", longKey(7)[:command.MaxKey/2], "none"}[l.next(5)]
}

func (l *atLimits) value(most int) []byte { return make([]byte, most>>(8*l.next(3))) }

func (l *atLimits) txn() *command.Txn {
	c, ops := &command.Txn{}, maxOps
	if len(l.shape) > 0 {
		ops >>= l.shape[0] % 8
	}
	for range ops {
		op := command.TxnOp{Verb: command.Verb(1 + l.next(int(command.VerbDeleteTree))), Key: l.key(), Session: "s"}
		switch {
		case op.Verb == command.VerbGetTree || op.Verb == command.VerbDeleteTree:
			op.Key = l.prefix()
		case op.Verb.Puts():
			op.Value = l.value((maxTxnBytes/maxOps - command.MaxKey) * 3 / 4)
		}
		c.Ops = append(c.Ops, op)
	}
	return c
}

func (l *atLimits) command() command.Command {
	switch command.Kind(l.kind % 32) {
	case command.KindInit:
		return &command.Init{Cluster: command.Cluster{ID: "c"}, Members: make([]command.Member, 9)}
	case command.KindMemberSet:
		return &command.MemberSet{Member: command.Member{ID: l.key()}}
	case command.KindMemberRemove:
		return &command.MemberRemove{ID: l.key(), Permanent: l.next(2) == 0}
	case command.KindPut:
		return &command.Put{Key: l.key(), Value: l.value(command.DefaultMaxValue), Mode: command.PutMode(l.next(4)), Session: "s"}
	case command.KindDelete:
		return &command.Delete{Key: l.key()}
	case command.KindDeleteTree:
		return &command.DeleteTree{Prefix: l.prefix()}
	case command.KindPutMany:
		c := &command.PutMany{}
		for range 100 {
			c.KVs = append(c.KVs, command.KV{Key: l.key(), Value: l.value(1024)})
		}
		return c
	case command.KindCompact:
		return &command.Compact{Revision: uint64(l.next(256)) << (8 * l.next(8))}
	case command.KindSessionCreate:
		return &command.SessionCreate{Session: command.Session{ID: "s", Name: string(make([]byte, 60<<10)), LockDelay: time.Minute, Behavior: command.BehaviorDelete}}
	case command.KindSessionDestroy:
		return &command.SessionDestroy{ID: "s"}
	case command.KindTxn:
		return l.txn()
	case command.KindOnce:
		o := &command.Once{Key: fmt.Sprintf("%0128d", l.next(3)), Retention: time.Hour, Limit: 64 << 20, Command: l.txn()}
		o.Request[0] = byte(l.next(2))
		return o
	case command.KindSetting:
		return &command.SettingPut{Name: "n", Value: l.value(60 << 10)}
	case command.KindSettings:
		c := &command.SettingsChange{}
		for i := range l.next(20) {
			c.Changes = append(c.Changes, command.SettingChange{Name: fmt.Sprint(i), Value: l.value(60 << 10), Delete: l.next(3) == 0})
		}
		return c
	case command.KindStage:
		return &command.Stage{ID: "a", Piece: uint64(l.next(3)), Data: l.value(128 << 10)}
	case command.KindRestore:
		return &command.Restore{ID: "a", Pieces: uint64(l.next(3))}
	default:
		return &command.Term{}
	}
}

// entry returns as many commands as fit in one entry.
func (l *atLimits) entry(t *testing.T, s *store.State) (commands []command.Command) {
	v, err := s.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	for size := 0; len(commands) < maxCommands; {
		c := l.command()
		if err := command.Validate(c); err != nil {
			t.Fatalf("%T: %v", c, err)
		}
		if once, ok := c.(*command.Once); ok {
			// A result that is stored under an idempotency key is replicated state, so the state
			// machine must not limit it. The leader limits it instead, and admits one large result
			// at a time.
			switch size, err := once.Command.(*command.Txn).Cost(v); {
			case err != nil:
				t.Fatal(err)
			case size > command.MaxAnswer:
				return append(commands, &command.Term{})
			case size > 1<<20:
				return append(commands, c)
			}
		}
		if size += len(command.Append(nil, c)); size > command.MaxEntry && len(commands) > 0 {
			break
		}
		commands = append(commands, c)
	}
	return commands
}

// heap returns the memory that heap objects occupy, including unreachable ones.
func heap() int64 {
	m := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(m)
	return int64(m[0].Value.Uint64())
}

// cpuTime returns the time that the process has run in user mode. Unlike elapsed time, it does not
// grow while other processes use the CPU.
func cpuTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano())
}

// peak returns the highest additional memory use while fn runs.
func peak(fn func()) int64 {
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // the result includes garbage, and would otherwise depend on GOGC
	runtime.GC()
	before, most, ended := heap(), int64(0), make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for over := false; !over; {
			select {
			case <-tick.C:
			case <-ended:
				over = true
			}
			most = max(most, heap())
		}
	})
	fn()
	close(ended)
	watching.Wait()
	return most - before
}

// Every entry that the API admits to the log must be applied within bounded memory and time,
// whether or not a caller on the node waits for it. An entry that crashed one node would crash all
// of them, and again on every restart.
func FuzzEntriesAtTheirLimits(f *testing.F) {
	get, set, remove := byte(command.VerbGetTree-1), byte(command.VerbSet-1), byte(command.VerbDeleteTree-1)
	for kind := command.KindTerm; kind <= command.KindRestore; kind++ {
		f.Add(byte(kind), []byte{0, 2, 3, 5, 7, 11, 13}, true)
	}
	for _, waits := range []bool{true, false} {
		for _, kind := range []command.Kind{command.KindTxn, command.KindOnce} {
			f.Add(byte(kind), []byte{0, 0, get, 0, 0}, waits)                       // only tree reads
			f.Add(byte(kind), []byte{6, get, 0, 0, set, 0, 2}, waits)               // few operations, many commands
			f.Add(byte(kind), []byte{0, remove, 0, 0, set, 0, 0, get, 0, 0}, waits) // trees are deleted, written and read in turn
		}
	}
	f.Add(byte(command.KindTxn), []byte{0, 6, 0, 0}, false) // much garbage
	dir := f.TempDir()
	s, err := store.OpenState(store.StateConfig{Dir: dir, MaxData: 1 << 30})
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { _ = s.Close() })
	waiting := false
	machine := New(s, func(err error) { f.Errorf("the state machine failed: %v", err) })
	machine.Awaited(func(command.ID) bool { return waiting })
	f.Fuzz(func(t *testing.T, kind byte, shape []byte, waits bool) {
		do := func(commands ...command.Command) {
			apply(t, machine, entry(s.Head().Applied+1, 0, commands...))
		}
		folder := &command.PutMany{}
		for i := range 256 {
			folder.KVs = append(folder.KVs, command.KV{Key: longKey(i), Value: make([]byte, 14<<10)})
		}
		do(&command.DeleteTree{}, &command.SessionCreate{Session: command.Session{ID: "s"}}, folder)
		// Flush the state so that reads come from the file. Those reads copy their values, and so
		// use more memory than reads from the write buffer.
		if kind >= byte(command.KindTxn) {
			if err := s.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		waiting = waits
		l := &atLimits{kind: kind, shape: shape}
		commands := l.entry(t, s)
		bound := int64(160 << 20)
		if waits {
			bound += command.MaxAnswer
		}
		before := cpuTime(t)
		used := peak(func() { do(commands...) })
		// Short tests also run under the race detector, which multiplies the CPU time.
		if took := cpuTime(t) - before; used > bound || (took > 5*time.Second && !testing.Short()) {
			t.Errorf("%d commands like %T took %v of CPU time and %d MiB", len(commands), commands[0], took, used>>20)
		}
	})
}
