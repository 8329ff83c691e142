package command

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"
)

var everyCommand = []Command{
	&Term{},
	&Init{Cluster: Cluster{ID: "c", Datacenter: "dc1", HomeSite: "home", Epoch: 1}, Members: []Member{{ID: "n1-0", Name: "n1", Site: "home", Role: RoleVoter, Level: 1}}},
	&MemberSet{Member: Member{ID: "e1-0", Name: "e1", Site: "east", Role: RoleLearner, RaftAddr: "a:1", HTTPAddr: "a:2", Version: "v", Level: 1}},
	&MemberRemove{ID: "n1-0"},
	&MemberRemove{ID: "n1-0", Permanent: true},
	&Put{Key: "a", Value: []byte("v"), Flags: 3304740253564472344},
	&Put{Key: "a", Value: []byte{}, Mode: PutCAS, Index: 1 << 60},
	&Put{Key: "a", Value: []byte("v"), Mode: PutAcquire, Session: "s"},
	&Put{Key: "a", Value: []byte("v"), Mode: PutRelease, Session: "s", Flags: 1},
	&Delete{Key: "a/b"},
	&Delete{Key: "a/b", CAS: true, Index: 9},
	&DeleteTree{Prefix: ""},
	&DeleteTree{Prefix: "a/"},
	&Compact{Revision: 1 << 40},
	&PutMany{KVs: []KV{{Key: "x", Value: []byte("1"), Flags: 1}, {Key: "y", Value: []byte{}}}},
	&SessionCreate{Session: Session{ID: "s"}},
	&SessionCreate{Session: Session{
		ID: "s", Name: "n", Node: "n1", LockDelay: time.Millisecond, Behavior: BehaviorDelete, TTL: "2.83893084526062s",
		NodeChecks: []string{"serfHealth"}, ServiceChecks: json.RawMessage(`[{"ID":"c"}]`),
	}},
	&SessionDestroy{ID: "s"},
	&SessionDestroy{ID: "s", Revoke: true},
	&SessionDestroy{ID: "s", Expired: true},
	&Lock{Key: "a", Session: "s", Value: []byte("v"), Wait: true},
	&Lock{Key: "a", Session: "s", Value: []byte{}, Keep: true},
	&Lock{Key: "a", Session: "s", Value: []byte("v"), Create: &Session{ID: "s", TTL: "10s", Behavior: BehaviorRelease}},
	&Lock{Key: "a", Session: "s", Value: []byte("v"), Wait: true, Resume: true, Attended: true},
	&Withdraw{Key: "a", Session: "s", Mode: WithdrawWaiter},
	&Unlock{Key: "a", Session: "s"},
	&AdvanceLocks{},
	&Purge{},
	&RaiseProtocol{To: Protocol},
	&SessionDestroy{ID: "s", Revoke: true, OnlyQueued: true},
	&RolloutStep{
		Planned: 9, Record: "r", Keys: Txn{Ops: []TxnOp{{Verb: VerbSet, Key: "a", Value: []byte("v")}}},
		Settings: SettingsChange{Changes: []SettingChange{{Name: "s", Value: []byte("{}")}}},
	},
	&Deploy{
		Prefix: "a/", Keys: Txn{Ops: []TxnOp{{Verb: VerbDelete, Key: "a/b", Value: []byte{}}}},
		If: &PrefixCondition{Revision: 1, Patterns: []string{"*.beat"}},
	},
	&Deploy{
		Prefix: "a/", Keys: Txn{Ops: []TxnOp{{Verb: VerbSet, Key: "a/b", Value: []byte("v")}, {Verb: VerbDelete, Key: "a/c", Value: []byte{}}}},
		If: &PrefixCondition{Revision: 9, Ignore: []string{"b/", "c/", "/"}, Count: 3, Counted: true},
	},
	&Put{Key: "a", Value: []byte("v"), TTL: time.Minute},
	&Txn{Ops: []TxnOp{{Verb: VerbRenew, Key: "a", Value: []byte{}, TTL: MaxTTL}}},
	&QuotaSet{Prefix: "a/", Limits: QuotaLimits{MaxKeys: 1, MaxBytes: 2}},
	&AdvanceRevision{After: 7},
	&SetSessionDeadlines{Deadlines: []SessionDeadline{{ID: "s", At: 7}, {ID: "t"}}},
	&Expire{},
	&Expire{Deadlines: []Deadline{{At: Stamp(time.Second), Key: "a"}, {Key: "b"}}},
	&Txn{Ops: []TxnOp{}},
	&Txn{Ops: everyOp},
	&Txn{Ops: []TxnOp{{Verb: VerbSet, Key: "a", Value: []byte("v")}, {Verb: VerbDeleteTree, Key: "b/", Value: []byte{}}}},
	&Once{Key: "k", Request: [16]byte{1, 15: 2}, Retention: time.Minute, Limit: 1 << 40, Command: &Txn{Ops: everyOp}},
	&Once{Key: "k", Command: &Delete{Key: "a"}},
	&Once{Key: "k", Retention: time.Minute, Limit: 1 << 20, Command: &Delete{Key: "a"}},
	&SettingPut{Name: "autopilot", Value: []byte("{}")},
	&SettingPut{Name: "autopilot", Value: []byte("{}"), CAS: true, Index: 1 << 40},
	&SettingsChange{Changes: []SettingChange{{Name: "a", Value: []byte("{}"), CAS: true}, {Name: "b", Value: []byte{}, Delete: true, Index: 9}}},
	&RemoteCopy{Mirror: "m", Expect: []byte("1"), Cursor: []byte("2"), Writes: []CopiedWrite{
		{Key: "a", Value: []byte("v"), Flags: 7, Revision: 9, Written: -1}, {Key: "b", Value: []byte{}, Delete: true},
		{Key: "c", Value: []byte{}, Touch: true, Revision: 3},
	}},
	&RemoteCopy{Expect: []byte{}, Cursor: []byte{}, Writes: []CopiedWrite{{Key: "a", Value: []byte("v"), Revision: 1}}},
	&RemoteCopy{Expect: []byte{}, Cursor: []byte{}, Writes: []CopiedWrite{{Key: "a", Value: []byte("v"), Revision: 1, Written: 5}}, KeepsPurpose: true},
	&RemoteCopy{Expect: []byte{}, Cursor: []byte{}, Writes: []CopiedWrite{{Key: "a", Value: []byte{}, TTL: time.Hour, Touch: true}}},
	&MirrorSet{Mirror: Mirror{ID: "m", Scope: Scope{Prefix: "a/", Except: []string{"b/"}}, Forward: true}, Release: true},
	&Stage{ID: "a", Piece: 7, Data: []byte("piece")},
	&Restore{ID: "a", Pieces: 8, SHA256: [32]byte{3, 31: 4}},
}

// everyOp holds one operation for each verb.
var everyOp = func() (ops []TxnOp) {
	for v := Verb(1); v < verbEnd; v++ {
		ops = append(ops, TxnOp{Verb: v, Key: "a/b", Value: []byte("v"), Flags: 1 << 60, Index: uint64(v), Session: "s"})
		if v == VerbIncr {
			ops[len(ops)-1].Incr = NewIncrement(-3, nil, new(int64(7)))
		}
	}
	return ops
}()

var everyResult = []Result{
	{},
	{OK: true, Revision: 1 << 63},
	{Fresh: true, Revision: 2},
	{Queued: true, Revision: 2},
	{Err: ErrInvalidSession.With("%q", "x"), Revision: 3},
	{OK: true, Revision: 9, Txn: &TxnResult{}},
	{OK: true, Revision: 9, Txn: &TxnResult{Records: []Record{
		{Key: "a", Value: []byte("v"), Flags: 1 << 60, LockIndex: 2, Session: "s", CreateRevision: 3, ModifyRevision: 9},
		{Key: "b", Value: []byte{}},
	}}},
	{Revision: 8, Txn: &TxnResult{Errors: []TxnError{{What: "this"}, {Op: 127, What: "that"}}}},
	{Err: ErrCompacted, Revision: 8, Txn: &TxnResult{Errors: []TxnError{{Op: 1}}}},
	{Revision: 8, Entry: 1 << 40, Term: 3},
	{OK: true, Revision: 9, Txn: &TxnResult{Records: []Record{{Key: "a", Value: []byte("v")}}}, Entry: 12, Term: 1},
	{OK: true, Revision: 9, Entry: 12, Term: 1, Txn: &TxnResult{Records: []Record{
		{Key: "a", Value: []byte{}}, {Key: "b", Value: []byte{}, TTL: time.Minute, Expires: time.Unix(99, 1).UTC()},
	}}},
}

func TestProposal_RoundTripsWithIDAndAuthor(t *testing.T) {
	for _, c := range everyCommand {
		for _, p := range []Proposal{{}, {ID: ID{1 << 60, 9}}, {Author: []byte("who")}, {ID: ID{1, 200}, Author: []byte("who")}} {
			p.Command = c
			b := AppendProposal(nil, &p)
			got, rest, err := DecodeProposal(append(b, "rest"...))
			if err != nil || string(rest) != "rest" || !reflect.DeepEqual(got, p) {
				t.Errorf("%+v is %+v, %q left, %v", p, got, rest, err)
			}
			if KindOf(b) != c.Kind() {
				t.Errorf("%T is of kind %d", c, KindOf(b))
			}
		}
	}
}

func TestError_KeepsItsIdentityThroughEncoding(t *testing.T) {
	for code, s := range sentinels {
		if got := DecodeError(EncodeError(s)); !errors.Is(got, s) {
			t.Errorf("%s comes back as %v", code, got)
		}
		got := DecodeError(EncodeError(s.With("because %d", 7)))
		if !errors.Is(got, s) || got.Error() != s.Message+": because 7" {
			t.Errorf("%s with a detail comes back as %q", code, got)
		}
		for other, o := range sentinels {
			if other != code && errors.Is(s, o) {
				t.Errorf("%s is taken for %s", code, other)
			}
		}
	}
	for _, b := range [][]byte{EncodeError(errors.New("plain")), []byte(`{"code":"of the future"}`), []byte("garbage")} {
		if got := DecodeError(b); !errors.Is(got, ErrPeer) {
			t.Errorf("%s is taken for an error of this side: %v", b, got)
		}
	}
}

func TestResult_RoundTrips(t *testing.T) {
	for _, r := range everyResult {
		if got, err := DecodeResult(AppendResult(nil, r)); err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("%+v %+v comes back as %+v %+v, %v", r, r.Txn, got, got.Txn, err)
		}
	}
}

func TestValidate_RejectsInvalidCommands(t *testing.T) {
	long := string(make([]byte, MaxKey+1))
	for _, c := range []Command{&Put{}, &Put{Key: long}, &Delete{}, &Delete{Key: long}, &DeleteTree{Prefix: long}, &PutMany{KVs: []KV{{Key: "a"}, {}}},
		&Put{Key: "\x00s/"}, &DeleteTree{Prefix: "\x00"},
		&Txn{Ops: []TxnOp{{Verb: VerbGet}}}, &Txn{Ops: []TxnOp{{Verb: VerbSet, Key: "\x00"}}}, &Txn{Ops: []TxnOp{{Verb: verbEnd, Key: "a"}}}, &Txn{Ops: []TxnOp{{Key: "a"}}},
		&SessionCreate{}, &SessionCreate{Session: Session{ID: "a/b"}}, &SessionCreate{Session: Session{ID: long}}, &SessionCreate{Session: Session{ID: "s", ServiceChecks: json.RawMessage("{")}},
		&Once{Key: "k"}, &Once{Command: &Term{}}, &Once{Key: long, Command: &Term{}}, &Once{Key: "k", Command: &Put{}}, &Once{Key: "k", Command: &Once{Key: "k", Command: &Term{}}},
		&RemoteCopy{Writes: []CopiedWrite{{}}}, &MirrorSet{}, &MirrorSet{Mirror: Mirror{ID: "m", Scope: Scope{Except: []string{""}}}},
		&Deploy{Prefix: "a/", Keys: Txn{Ops: []TxnOp{{Verb: VerbSet, Key: "b"}}}}, &Deploy{Keys: Txn{Ops: []TxnOp{{Verb: VerbLock, Key: "b"}}}}, &Deploy{Prefix: "\x00"},
		&SettingPut{}, &SettingsChange{Changes: []SettingChange{{}}}, &SettingsChange{Changes: []SettingChange{{Name: "a"}, {Name: "a"}}}, &Stage{}, &Restore{ID: long},
	} {
		if err := Validate(c); !errors.Is(err, ErrInvalidCommand) {
			t.Errorf("%T: %v", c, err)
		}
	}
	for _, c := range everyCommand {
		if err := Validate(c); err != nil {
			t.Errorf("%T: %v", c, err)
		}
	}
}

func TestVerbNamed_FindsEveryVerb(t *testing.T) {
	for v := Verb(1); v < VerbCheckTree; v++ {
		if got, ok := VerbNamed(v.String()); !ok || got != v {
			t.Errorf("%v is found as %v", v, got)
		}
	}
	for _, name := range []string{"", "SET", "verb 0"} {
		if v, ok := VerbNamed(name); ok {
			t.Errorf("%q is %v", name, v)
		}
	}
}

func FuzzResult_RoundTrips(f *testing.F) {
	f.Add(byte(7), uint64(9), byte(3), byte(2), "key", []byte("value"), uint64(1)<<63, "session")
	f.Fuzz(func(t *testing.T, has byte, revision uint64, records, errs byte, text string, value []byte, n uint64, session string) {
		r := Result{OK: has&resultOK != 0, Revision: revision}
		if has&resultErr != 0 {
			r.Err = ErrKeyReused.With("%s", strings.ToValidUTF8(text, "?"))
			if text == "" {
				r.Err = ErrKeyReused
			}
		}
		if value == nil {
			value = []byte{}
		}
		if has&resultTxn != 0 {
			r.Txn = &TxnResult{}
			for i := range uint64(records) {
				r.Txn.Records = append(r.Txn.Records, Record{
					Key: text, Value: value, Flags: n, LockIndex: n + i, Session: session, CreateRevision: i, ModifyRevision: revision - i,
				})
			}
			for i := range int(errs) {
				r.Txn.Errors = append(r.Txn.Errors, TxnError{Op: i, What: text})
			}
		}
		got, err := DecodeResult(AppendResult(nil, r))
		if err != nil || !reflect.DeepEqual(got, r) {
			t.Errorf("%+v %+v comes back as %+v %+v, %v", r, r.Txn, got, got.Txn, err)
		}
	})
}

func TestAuthor_KeepsItsOriginThroughEncoding(t *testing.T) {
	for _, a := range []Author{{Reason: "why"}, {Node: "e1", Site: "east"}, {Written: time.Unix(5, 0).UTC(), Node: "e1", Site: "east"}} {
		if got := DecodeAuthor(a.Encode()); *got != a {
			t.Errorf("%+v comes back as %+v", a, got)
		}
	}
}
