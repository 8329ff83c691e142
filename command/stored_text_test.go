package command

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The result of a write with an idempotency key is stored in the replicated state, including its
// error detail and its transaction errors. If a release reworded one of these texts, its replicas
// would store different bytes than those of other releases, and diverge during a rolling upgrade.
// So these tests must not be updated to follow a change. The tests of the same name in package fsm
// pin the texts that are written there.

func TestStoredText_TransactionErrors(t *testing.T) {
	held := &Record{Key: "k", ModifyRevision: 7, Session: "a"}
	for _, c := range []struct {
		verb   Verb
		exists bool
		want   string
	}{
		{VerbGet, false, `key "k" doesn't exist`},
		{VerbCAS, true, `failed to set key "k", index is stale`},
		{VerbLock, true, `failed to lock key "k", lock is already held`},
		{VerbUnlock, true, `failed to unlock key "k", lock isn't held, or is held by another session`},
		{VerbCheckIndex, true, `failed index check for key "k", current modify index 7 != 3`},
		{VerbCheckSession, true, `failed session check for key "k", current session "a" != "b"`},
		{VerbCheckNotExists, true, `key "k" exists`},
		{VerbDeleteCAS, true, `failed to delete key "k", index is stale`},
	} {
		op := TxnOp{Verb: c.verb, Key: "k", Index: 3, Session: "b"}
		if got := op.Check(held, c.exists); got != c.want {
			t.Errorf("%v: got %q, want %q", c.verb, got, c.want)
		}
	}
}

// The stored form has no Message and no Hint, which is why those may be reworded.
func TestStoredText_ErrorHasOnlyCodeAndDetail(t *testing.T) {
	m := Mirror{ID: "m1", Owner: Endpoint{Addresses: []string{"https://a:8500", "https://b:8500"}, Prefix: "p/"},
		Prefix: "app/"}
	const want = `{"code":"mirrored","detail":"\"app/\" belongs to https://a:8500,b:8500/p/ (mirror m1)"}`
	if got := string(EncodeError(m.Refusal())); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// everyCharacter returns all code points, and some bytes that are not UTF-8.
func everyCharacter() string {
	text := []byte("\xff\xc3(")
	for r := range rune(utf8.MaxRune + 1) {
		text = utf8.AppendRune(text, r)
	}
	return string(text)
}

func TestStoredText_Quote(t *testing.T) {
	const want = "fdb0af5bf5d287e11c64cff02ce8ed8358b3cd43f633aace6301f0546f209a36"
	got := Quote(everyCharacter())
	if sum := fmt.Sprintf("%x", sha256.Sum256([]byte(got))); sum != want {
		t.Errorf("the quoted text has the hash %s, want %s", sum, want)
	}
	if unicode.Version == "17.0.0" && got != strconv.Quote(everyCharacter()) { // as in the release with protocol version 11
		t.Error("Quote differs from strconv.Quote")
	}
}

// Sessions, mirrors and errors are stored as JSON. If a new release of Go fails this test, the state machine needs an encoder of its own.
func TestStoredText_JSON(t *testing.T) {
	const want = "c895b7b6bee1673e3240b190a1b7de5fea9f3ebacbbf71f618dca7bf2ed66085"
	encoded := bytesutil.MustJSON(Session{Name: everyCharacter(), NodeChecks: []string{}, ServiceChecks: []byte(`[ {"\u0041": "<\b>"}, 1.0 ]`)})
	if sum := fmt.Sprintf("%x", sha256.Sum256(encoded)); sum != want {
		t.Errorf("the encoded session has the hash %s, want %s", sum, want)
	}
}
