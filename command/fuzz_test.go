package command_test

import (
	"bytes"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
)

func FuzzCommand_RoundTrips(f *testing.F) {
	f.Add(byte(command.KindPut), byte(command.PutCAS), "a/b", []byte("v"), uint64(1), uint64(1)<<63, "s")
	f.Add(byte(command.KindPut), byte(command.PutAcquire), "", []byte{}, uint64(0), uint64(0), "\xff\x00")
	f.Add(byte(command.KindDelete), byte(1), "a", []byte(nil), uint64(0), uint64(9), "")
	f.Add(byte(command.KindPutMany), byte(3), "many", []byte("value"), uint64(7), uint64(0), "")
	f.Add(byte(command.KindCompact), byte(0), "", []byte(nil), uint64(0), uint64(12), "")
	for kind := command.KindSessionCreate; kind <= command.KindSettings; kind++ {
		f.Add(byte(kind), byte(15), "some key", []byte("value"), uint64(1)<<63, uint64(7), "session")
	}
	f.Fuzz(func(t *testing.T, kind, mode byte, key string, value []byte, flags, index uint64, session string) {
		if value == nil {
			value = []byte{}
		}
		var c command.Command
		switch command.Kind(kind) {
		case command.KindTerm:
			c = &command.Term{}
		case command.KindMemberRemove:
			c = &command.MemberRemove{ID: key, Permanent: mode%2 == 1}
		case command.KindPut:
			p := &command.Put{Key: key, Value: value, Flags: flags, Mode: command.PutMode(mode % 4), TTL: time.Duration(index)}
			switch p.Mode {
			case command.PutCAS:
				p.Index = index
			case command.PutAcquire, command.PutRelease:
				p.Session = session
			}
			c = p
		case command.KindDelete:
			c = &command.Delete{Key: key, CAS: mode%2 == 1, Index: index}
		case command.KindDeleteTree:
			c = &command.DeleteTree{Prefix: key}
		case command.KindPutMany:
			p := &command.PutMany{KVs: []command.KV{}}
			for i := range mode {
				p.KVs = append(p.KVs, command.KV{Key: key[:min(len(key), int(i))], Value: value, Flags: flags + uint64(i)})
			}
			c = p
		case command.KindCompact:
			c = &command.Compact{Revision: index}
		case command.KindSessionCreate:
			text := func(s string) string { return strings.ToValidUTF8(s, "?") } // a session is encoded as JSON, which needs valid UTF-8
			c = &command.SessionCreate{Session: command.Session{
				ID: text(key), Name: text(session), Node: text(session + key), LockDelay: time.Duration(index), Behavior: command.Behavior(text(session)), TTL: text(key),
			}}
		case command.KindSessionDestroy:
			c = &command.SessionDestroy{ID: key}
		case command.KindTxn:
			p := &command.Txn{Ops: []command.TxnOp{}}
			for i := range mode {
				p.Ops = append(p.Ops, command.TxnOp{
					Verb: 1 + command.Verb(i)%(command.VerbEnd-1), Key: key[:min(len(key), int(i))], Value: value, Flags: flags + uint64(i), Index: index, Session: session,
					TTL: time.Duration(index * uint64(i%2)),
				})
				if op := &p.Ops[i]; op.Verb == command.VerbIncr {
					op.Incr = &command.Increment{Delta: int64(flags), Min: -int64(index), Max: int64(index)}
				}
			}
			c = p
		case command.KindOnce:
			p := &command.Once{
				Key: key, Retention: time.Duration(index), Limit: flags,
				Command: &command.Put{Key: key, Value: value, Mode: command.PutRelease, Flags: index, Session: session},
			}
			copy(p.Request[:], value)
			c = p
		case command.KindSetting:
			c = &command.SettingPut{Name: key, Value: value, CAS: mode%2 == 1, Index: index}
		case command.KindSettings:
			p := &command.SettingsChange{Changes: []command.SettingChange{}}
			for i := range mode {
				p.Changes = append(p.Changes, command.SettingChange{Name: key[:min(len(key), int(i))], Value: value, Delete: i%2 == 0, CAS: i%3 == 0, Index: index})
			}
			c = p
		case command.KindStage:
			c = &command.Stage{ID: key, Piece: index, Data: value}
		case command.KindRestore:
			p := &command.Restore{ID: key, Pieces: index}
			copy(p.SHA256[:], value)
			c = p
		default:
			return
		}
		// The command is appended twice, so that the test notices a decoder that reads too far.
		entry := command.Append(command.Append(logentry.NewEntry(0), c), c)
		logentry.SetTime(entry, command.Stamp(index), time.Unix(0, int64(flags)))
		e, err := logentry.DecodeEntry(entry)
		if err != nil {
			t.Fatal(err)
		}
		if want := []command.Command{c, c}; !reflect.DeepEqual(e.Commands, want) {
			t.Fatalf("got  %+v\nwant %+v", e.Commands, want)
		}
		if e.Stamp != command.Stamp(index) || e.Wall.UnixNano() != int64(flags) {
			t.Fatalf("time %v %v", e.Stamp, e.Wall)
		}
		one, rest, err := command.Decode(logentry.AppendEncoded(command.Append(nil, c), []byte("rest")))
		if err != nil || string(rest) != "rest" || !reflect.DeepEqual(one, c) {
			t.Fatalf("got %+v, %q left, %v", one, rest, err)
		}
	})
}

// For any input, decoding must allocate memory only in proportion to the size of the input.
func FuzzDecode_AllocatesInProportionToInput(f *testing.F) {
	for _, c := range command.EveryCommand {
		f.Add(command.Append(logentry.NewEntry(0), c))
	}
	for _, r := range command.EveryResult {
		f.Add(command.AppendResult(nil, r))
	}
	f.Add(append(logentry.NewEntry(0), byte(command.KindPutMany), 10, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1))
	f.Add(append(append(logentry.NewEntry(0), byte(command.KindPutMany), 0xff, 0xff, 3, 0xfc, 0xff, 3), bytes.Repeat([]byte{0}, 1<<16)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _ = logentry.DecodeEntry(b)
		_, _ = command.DecodeResult(b)
		_ = command.DecodeError(b)
		runtime.ReadMemStats(&after)
		const perByte, fixed = 256, 1 << 20
		if took := after.TotalAlloc - before.TotalAlloc; took > perByte*uint64(len(b))+fixed {
			t.Errorf("%d bytes took %d of memory", len(b), took)
		}
	})
}
