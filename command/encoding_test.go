package command

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/netip"
	"reflect"
	"slices"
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
	&Lock{Key: "a", Session: "s", Value: []byte("v"), Wait: true, Resume: true, Attended: true},
	&Withdraw{Key: "a", Session: "s", Mode: WithdrawWaiter},
	&Unlock{Key: "a", Session: "s"},
	&AdvanceLocks{},
	&Purge{},
	&SessionDestroy{ID: "s", Revoke: true, OnlyQueued: true},
	&RolloutStep{
		Planned: 9, Record: "r", Keys: Txn{Ops: []TxnOp{{Verb: VerbSet, Key: "a", Value: []byte("v")}}},
		Settings: SettingsChange{Changes: []SettingChange{{Name: "s", Value: []byte("{}")}}},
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
		{KV: KV{Key: "a", Value: []byte("v"), Flags: 7}, Revision: 9, Written: -1}, {KV: KV{Key: "b", Value: []byte{}}, Delete: true},
		{KV: KV{Key: "c", Value: []byte{}}, Touch: true, Revision: 3},
	}},
	&RemoteCopy{Expect: []byte{}, Cursor: []byte{}, Writes: []CopiedWrite{{KV: KV{Key: "a", Value: []byte("v")}, Revision: 1}}},
	&RemoteCopy{Expect: []byte{}, Cursor: []byte{}, Writes: []CopiedWrite{{KV: KV{Key: "a", Value: []byte{}}, TTL: time.Hour, Touch: true}}},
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

func TestEntry_RoundTrips(t *testing.T) {
	b := NewEntry(0)
	for _, c := range everyCommand {
		b = Append(b, c)
	}
	wall := time.Unix(12, 34)
	SetTime(b, 99, wall)
	SetTerm(b, 7)
	e, err := DecodeEntry(b)
	if err != nil {
		t.Fatal(err)
	}
	if e.Term != 7 || e.Stamp != 99 || !e.Wall.Equal(wall) {
		t.Errorf("term %d, time %v %v", e.Term, e.Stamp, e.Wall)
	}
	if !reflect.DeepEqual(e.Commands, everyCommand) {
		t.Errorf("got  %+v\nwant %+v", e.Commands, everyCommand)
	}
}

// A truncated or corrupt entry must decode to an error or to another command. It must never cause a
// panic or a huge allocation, because the log is read at startup, before an operator can intervene.
func TestDecodeEntry_RejectsTruncatedEntries(t *testing.T) {
	for _, c := range everyCommand {
		whole := Append(NewEntry(0), c)
		for n := range whole {
			if e, err := DecodeEntry(whole[:n]); err == nil && len(e.Commands) > 0 {
				t.Errorf("%T cut to %d of %d bytes decodes to %+v", c, n, len(whole), e.Commands)
			}
		}
	}
}

// An entry that decodes successfully must survive another round trip unchanged.
func FuzzDecodeEntry(f *testing.F) {
	for _, c := range everyCommand {
		f.Add(Append(NewEntry(0), c))
		f.Add(AppendProposal(NewEntry(0), &Proposal{ID: ID{1 << 60, 3}, Command: c}))
		f.Add(AppendProposal(NewEntry(0), &Proposal{Author: []byte("\x00\x01t"), Command: c}))
	}
	encode := func(e Entry) []byte {
		b := NewEntry(0)
		for i, c := range e.Commands {
			b = AppendProposal(b, &Proposal{ID: e.IDs[i], Author: e.Author(i), Command: c})
		}
		SetTime(b, e.Stamp, e.Wall)
		SetTerm(b, e.Term)
		return b
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := DecodeEntry(b)
		if err != nil {
			return
		}
		again := encode(e)
		second, err := DecodeEntry(again)
		if err != nil || !bytes.Equal(encode(second), again) || !slices.Equal(second.IDs, e.IDs) || !reflect.DeepEqual(second.Authors, e.Authors) {
			t.Errorf("%+v encodes to something else: %+v, %v", e.Commands, second.Commands, err)
		}
	})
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

func TestAuthor_RoundTrips(t *testing.T) {
	if a := AuthorOf(t.Context()); a != nil || DecodeAuthor(a) != nil {
		t.Errorf("nobody is %q", a)
	}
	const accessor = "7bf1cbb2-0c85-4d11-a9a2-0123456789ab"
	for _, want := range []Author{
		{},
		{Reason: "ticket 42"},
		{Accessor: ParseUUID(accessor), Token: "deploy", Address: netip.MustParseAddr("10.1.2.3"), Reason: "rolled back"},
		{Address: netip.MustParseAddr("2001:db8::1")},
	} {
		got := DecodeAuthor(AuthorOf(WithAuthor(t.Context(), &want)))
		if got == nil || *got != want {
			t.Errorf("%+v comes back as %+v", want, got)
		}
	}
	if id := ParseUUID(accessor).String(); id != accessor {
		t.Errorf("%s comes back as %s", accessor, id)
	}
	if ParseUUID("no uuid") != (UUID{}) || (UUID{}).String() != "" {
		t.Error("what is no UUID is taken for one")
	}
	long := Author{Token: strings.Repeat("é", 100)}
	if got := DecodeAuthor(AuthorOf(WithAuthor(t.Context(), &long))); got.Token != long.Token[:maxTokenName] {
		t.Errorf("a long name is kept as %q", got.Token)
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

func BenchmarkDecodeEntryOf64Puts(b *testing.B) {
	e := NewEntry(0)
	for range 64 {
		e = Append(e, &Put{Key: "bench/0123456789", Value: make([]byte, 256)})
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := DecodeEntry(e); err != nil {
			b.Fatal(err)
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
