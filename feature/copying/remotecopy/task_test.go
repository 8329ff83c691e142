package remotecopy

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// send runs a send and returns its sorted results, such as "conflict:a sent:b".
func send(t *testing.T, spec command.JobSpec, from Store, to ...Store) string {
	t.Helper()
	var results []string
	spec.Kind = command.JobSend
	task := Task{Spec: spec, From: from, To: to, Counter: &Counter{Each: func(r command.KeyResult) { results = append(results, string(r.Outcome)+":"+r.Key) }}}
	must(t, task.Send(t.Context()))
	slices.Sort(results)
	return strings.Join(results, " ")
}

func TestSend_ModesAndKeySelections(t *testing.T) {
	const source = "same=1 other=1 new=1"
	type spec = command.JobSpec
	for _, c := range []struct {
		spec                    spec
		results, source, target string
	}{
		{spec{Mode: command.ModeKeep}, "conflict:other sent:new", source, "same=1 other=2 new=1 own=2 gone=1"},
		{spec{Mode: command.ModeOverwrite}, "sent:new sent:other", source, source + " own=2 gone=1"},
		{spec{Mode: command.ModeRepair}, "deleted:gone deleted:own sent:new sent:other", source, source},
		{spec{Mode: command.ModeMove}, "conflict:other moved:new moved:same sent:new", "other=1", "same=1 other=2 new=1 own=2 gone=1"},
		{spec{Mode: command.ModeMove, Keys: []string{"new", "own", "new", "ne"}}, "missing:ne missing:own moved:new sent:new", "same=1 other=1", "same=1 other=2 new=1 own=2 gone=1"},
		{spec{Mode: command.ModeRepair, Keys: []string{"same", "own", "ne"}}, "deleted:own missing:ne", source, "same=1 other=2 gone=1"},
		{spec{Mode: command.ModeOverwrite, FirstRevision: 3}, "deleted:gone sent:new", source, "same=1 other=2 new=1 own=2"},
		{spec{Mode: command.ModeOverwrite, FirstRevision: 3, LastRevision: 3}, "sent:new", source, "same=1 other=2 new=0 own=2 gone=1"},
		{spec{Mode: command.ModeKeep, FirstRevision: 1}, "conflict:other sent:new", source, "same=1 other=2 new=1 own=2 gone=1"},
	} {
		t.Run(fmt.Sprint(c.spec.Mode, c.spec.Keys, c.spec.FirstRevision), func(t *testing.T) {
			a, b := newNode(t, "a"), newNode(t, "b")
			a.put("same=1 other=1 gone=1")
			a.put("new=0")
			a.put("new=1")
			a.do(&command.Delete{Key: "gone"})
			b.put("same=1 other=2 own=2 gone=1")
			if got := send(t, c.spec, a.under(""), b.under("")); got != c.results {
				t.Errorf("results are %s, want %s", got, c.results)
			}
			a.want(c.source)
			b.want(c.target)
		})
	}
}

func TestMove_LosesNoConcurrentWrite(t *testing.T) {
	a, b, c := newNode(t, "a"), newNode(t, "b"), newNode(t, "c")
	a.put("plain=1 here=1 there=1")
	a.do(&command.SessionCreate{Session: command.Session{ID: "s"}})
	a.do(&command.Put{Key: "locked", Mode: command.PutAcquire, Session: "s"})
	c.before = func(r *Request) {
		if r.Apply != nil {
			a.put("here=2")
			c.put("there=2")
		}
	}
	got := send(t, command.JobSpec{Mode: command.ModeMove}, a.under(""), b.under(""), c.under(""))
	if !strings.HasPrefix(got, "conflict:here conflict:locked conflict:there moved:plain sent:") {
		t.Error(got)
	}
	a.want("here=2 there=1 locked=")
	c.want("plain=1 here=1 there=2 locked=")
}

func TestSend_RestartsAfterCompaction(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	a.put("k=1")
	a.before = func(r *Request) {
		if r.Query != nil {
			a.before = nil
			a.do(&command.Compact{Revision: a.put("k=2")})
		}
	}
	send(t, command.JobSpec{Mode: command.ModeKeep}, a.under(""), b.under(""))
	b.want("k=2")
}

func TestSend_RejectsTargetThatOverlapsSourceOrMirror(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	must(t, Establish(t.Context(), command.Mirror{ID: "m"}, a.under("x/"), b.under("x/"), false))
	for target, want := range map[Store]error{a.under("x/y/"): command.ErrInvalidJob, b.under("x/"): command.ErrMirrored, a.under("y/"): nil} {
		task := Task{Spec: command.JobSpec{Kind: command.JobSend, Mode: command.ModeMove}, From: a.under("x/"), To: []Store{target}, Counter: &Counter{}}
		if err := task.Send(t.Context()); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
}

// The differences are placed at the boundaries of parts and pages, both singly and in runs that are
// longer than a page.
func TestCompare_FindsExactlyTheDifferingKeys(t *testing.T) {
	long.Skip(t)
	for round, count := range []int{0, 1, partKeys, 3*partKeys + 1, pageParts * partKeys, pageParts*partKeys + 2*pageKeys} {
		r := rand.New(rand.NewPCG(uint64(round), seed.Value()))
		sides := [2]map[string]string{numbered(count), numbered(count)}
		sides[round%2][""] = "the folder itself"
		for range 12 {
			side, at, how := sides[r.IntN(2)], r.IntN(count/partKeys+2)*partKeys-r.IntN(3), r.IntN(3)
			for i := range []int{1, 1, 1, 2, pageKeys + 1}[r.IntN(5)] {
				switch key := fmt.Sprintf("%06d", at+i); how {
				case 0:
					delete(side, key)
				case 1:
					side[key] = ""
				default:
					side[fmt.Sprintf("%06d/%d", at, i)] = "in between"
				}
			}
		}
		a, b := newNode(t, "a"), newNode(t, "b")
		a.putAll("a/", sides[0])
		b.putAll("b/", sides[1])
		b.put("b/000001-left/out=1 a=1 c=1")
		must(t, b.Flush(t.Context()))
		var source Store = a.under("a/", "000001-left/")
		if round%2 == 1 {
			source = spoolOf(t, sides[0])
		}
		var got []string
		task := Task{From: source, To: []Store{b.under("b/", "000001-left/")}, Counter: &Counter{Each: func(r command.KeyResult) { got = append(got, r.Key) }}}
		must(t, task.Compare(t.Context(), SnapshotOptions{}))
		if want, equal := differences(sides[0], sides[1]); !slices.Equal(got, want) || task.Counter.Counts().Equal != equal {
			t.Errorf("%d keys: %+v, want %d different and %d equal", count, task.Counter.Counts(), len(want), equal)
		}
		send(t, command.JobSpec{Mode: command.ModeRepair}, source, task.To...)
		if left, _ := differences(sides[0], b.all("b/")); !slices.Equal(left, []string{"000001-left/out"}) {
			t.Errorf("%d keys: %d differ after the repair", count, len(left))
		}
	}
}

func differences(a, b map[string]string) (keys []string, equal uint64) {
	both := maps.Clone(a)
	maps.Copy(both, b)
	for _, key := range slices.Sorted(maps.Keys(both)) {
		x, inA := a[key]
		if y, inB := b[key]; x != y || inA != inB {
			keys = append(keys, key)
		}
	}
	return keys, uint64(len(both) - len(keys))
}

func spoolOf(t *testing.T, pairs map[string]string) *Spool {
	s, err := NewSpool(t.TempDir(), func(add func(Item) error) error {
		for key, value := range pairs {
			for _, it := range []Item{{Key: key}, {Key: key, Value: []byte(value)}, {Key: key + "x"}, {Key: key + "x", Deleted: true}} {
				must(t, add(it))
			}
		}
		return nil
	})
	must(t, err)
	t.Cleanup(s.Close)
	return s
}

func TestSend_DoesNotTransmitEqualKeys(t *testing.T) {
	large := numbered(100)
	for key := range large {
		large[key] = strings.Repeat(key, 10<<10)
	}
	for _, pairs := range []map[string]string{numbered(20_000), large} {
		a, b := newNode(t, "a"), newNode(t, "b")
		a.putAll("", pairs)
		bytes := func() int64 {
			send(t, command.JobSpec{Mode: command.ModeOverwrite}, a.under(""), b.under(""))
			return b.wire.Swap(0)
		}
		first, second := bytes(), bytes()
		a.do(&command.Put{Key: "000050", Value: []byte(pairs["000050"]), Flags: 1})
		if third := bytes(); second > first/100 || third > first/10 || third <= second || !maps.Equal(b.all(""), pairs) {
			t.Errorf("%d bytes at first, then %d, and %d for one key's flags", first, second, third)
		}
	}
}

func TestQuery_CannotReadSystemRecords(t *testing.T) {
	a := newNode(t, "a")
	a.do(&command.SettingPut{Name: "s", Value: []byte("1")})
	s, err := a.under("").Snapshot(t.Context(), SnapshotOptions{})
	must(t, err)
	for _, q := range []Query{{}, {From: "\x00\x00"}, {Keys: []string{"\x00c/s"}}} {
		if p, err := s.read(t.Context(), q); err != nil || (len(p.Items) > 0 && !p.Items[0].Deleted) {
			t.Errorf("%+v: %+v, %v", q, p, err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Encode(Request{}, []Item{{Key: "a", Value: []byte("v"), Size: 1, Revision: 9, Written: 5}, {Size: 3, Sum: [16]byte{1}, Locked: true}, {Deleted: true}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		items, err := Decode(b, &Request{})
		if err != nil {
			return
		}
		once := Encode(Request{}, items)
		if again, err := Decode(once, &Request{}); err != nil || !slices.Equal(Encode(Request{}, again), once) {
			t.Errorf("%+v became %+v, %v", items, again, err)
		}
	})
}

func TestSend_RejectsFutureFirstRevision(t *testing.T) {
	a := newNode(t, "a")
	next := a.put("a/k=1") + 1
	for first, want := range map[uint64]error{next: nil, next + 1: command.ErrInvalidJob} {
		task := Task{Spec: command.JobSpec{FirstRevision: first}, From: a.under("a/"), To: []Store{a.under("b/")}, Counter: &Counter{}}
		if err := task.Send(t.Context()); !errors.Is(err, want) {
			t.Errorf("from %d: %v, want %v", first, err, want)
		}
	}
}

func TestSend_IgnoresKeyCreatedAndDeletedInRange(t *testing.T) {
	a := newNode(t, "a")
	first := a.put("a/k=1")
	a.do(&command.Delete{Key: "a/k"})
	task := Task{Spec: command.JobSpec{FirstRevision: first}, From: a.under("a/"), To: []Store{a.under("b/")}, Counter: &Counter{}}
	must(t, task.Send(t.Context()))
	if got := task.Counter.Counts(); got != (command.JobCounts{}) {
		t.Errorf("%+v", got)
	}
}
