package fault

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// fakeTarget is an in-memory Target with every ability. It tracks what is broken, and fails the
// test if a fault violates the contract of Target.
type fakeTarget struct {
	t       testing.TB
	members []Member
	down    map[string]bool
	frozen  map[string]bool
	sick    map[string]bool // has a failing disk
	gone    map[string]bool // removed and not yet admitted again
	blocked []Pair
	grey    []Pair
	bad     map[string]Link
	wrong   map[string]bool // has a wrong wall clock
	scarce  map[string]bool // is out of file descriptors
	edge    EdgeStatus      // of every edge
	keys    fakeKeys
	calls   int
	fail    func(call string) error // if set, decides the error of each call
}

func newFakeTarget(t testing.TB, members []Member) *fakeTarget {
	return &fakeTarget{t: t, members: members, edge: EdgeStatus{Staleness: -1}, down: map[string]bool{}, frozen: map[string]bool{}, sick: map[string]bool{}, gone: map[string]bool{}, bad: map[string]Link{}, wrong: map[string]bool{}, scarce: map[string]bool{}}
}

// forFakeTarget returns all faults but the rotation, which waits for what real nodes report.
func forFakeTarget() []Fault {
	return slices.DeleteFunc(All(), func(f Fault) bool { return f.Name == RotateCA })
}

// call validates and counts a call. Every method that changes the target goes through it.
func (p *fakeTarget) call(ctx context.Context, what string, names ...string) error {
	p.calls++
	for _, n := range names {
		if !slices.Contains(namesOf(p.members), n) {
			p.t.Errorf("%s of %q, which is no member", what, n)
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if p.fail != nil {
		return p.fail(what)
	}
	time.Sleep(time.Millisecond) // each call takes some virtual time
	return nil
}

func (p *fakeTarget) Members() []Member { return p.members }

func (p *fakeTarget) Leader(context.Context) (string, bool) {
	for _, m := range p.members {
		if m.Voter && !p.down[m.Name] && !p.frozen[m.Name] {
			return m.Name, true
		}
	}
	return "", false
}

func (p *fakeTarget) Running(name string) bool { return !p.down[name] }

func (p *fakeTarget) Ready(_ context.Context, name string) bool {
	return !p.down[name] && !p.frozen[name]
}

func (p *fakeTarget) Block(ctx context.Context, pairs []Pair) error {
	for _, pair := range pairs {
		if err := p.call(ctx, "block", pair.From, pair.To); err != nil {
			return err
		}
	}
	p.blocked = pairs
	return p.call(ctx, "block")
}

func (p *fakeTarget) set(ctx context.Context, what string, marks map[string]bool, mark bool, names ...string) error {
	if err := p.call(ctx, what, names...); err != nil {
		return err
	}
	for _, n := range names {
		marks[n] = mark
	}
	return nil
}

func (p *fakeTarget) Kill(ctx context.Context, names ...string) error {
	return p.set(ctx, "kill", p.down, true, names...)
}

func (p *fakeTarget) Stop(ctx context.Context, name string) error {
	return p.set(ctx, "stop", p.down, true, name)
}

func (p *fakeTarget) Start(ctx context.Context, names ...string) error {
	return p.set(ctx, "start", p.down, false, slices.DeleteFunc(slices.Clone(names), func(n string) bool { return p.gone[n] })...)
}

func (p *fakeTarget) Pause(ctx context.Context, names ...string) error {
	return p.set(ctx, "pause", p.frozen, true, names...)
}

func (p *fakeTarget) Resume(ctx context.Context, names ...string) error {
	return p.set(ctx, "resume", p.frozen, false, names...)
}

func (p *fakeTarget) SetLink(ctx context.Context, site string, l Link) error {
	if !slices.Contains(Remote(p.members), site) {
		p.t.Errorf("line of %q, which is no remote site", site)
	}
	if l.Loss > 1000 || l.Duplicate > 1000 || l.Reorder > 1000 || l.Corrupt > 1000 || l.Spoil > 1000 {
		p.t.Errorf("more than all packets: %+v", l)
	}
	p.bad[site] = l
	return p.call(ctx, "line")
}

func (p *fakeTarget) HasGreyLinks() bool { return true }
func (p *fakeTarget) Encrypted() bool    { return false }

func (p *fakeTarget) SetGrey(ctx context.Context, pairs []Pair, _ Grey) error {
	p.grey = pairs
	return p.call(ctx, "grey")
}

func (p *fakeTarget) OwnClocks() bool { return true }

func (p *fakeTarget) Jump(ctx context.Context, _ time.Duration, names ...string) error {
	return p.set(ctx, "jump", p.wrong, true, names...)
}

func (p *fakeTarget) Strobe(ctx context.Context, _, period time.Duration, names ...string) error {
	if period < time.Millisecond {
		p.t.Errorf("strobe with a period of %v", period)
	}
	return p.set(ctx, "strobe", p.wrong, true, names...)
}

func (p *fakeTarget) Skew(ctx context.Context, gain float64, names ...string) error {
	if gain < -1 {
		p.t.Errorf("a clock runs backwards: it gains %v", gain)
	}
	return p.set(ctx, "skew", p.wrong, true, names...)
}

func (p *fakeTarget) ResetClocks(ctx context.Context, names ...string) error {
	return p.set(ctx, "set right", p.wrong, false, names...)
}

func (p *fakeTarget) Suspend(ctx context.Context, names ...string) error {
	return p.set(ctx, "suspend", p.frozen, true, names...)
}

func (p *fakeTarget) Trigger(ctx context.Context, _ Phase, name string) error {
	return p.call(ctx, "bring", name)
}

func (p *fakeTarget) Transfer(ctx context.Context, _ string) error { return p.call(ctx, "transfer") }
func (p *fakeTarget) Crowd(ctx context.Context, _ string) error    { return p.call(ctx, "crowd") }

func (p *fakeTarget) Remove(ctx context.Context, name string) error {
	return errors.Join(p.set(ctx, "remove", p.down, true, name), p.set(ctx, "remove", p.gone, true, name))
}

func (p *fakeTarget) Admit(ctx context.Context, name string) error {
	return errors.Join(p.set(ctx, "admit", p.gone, false, name), p.set(ctx, "admit", p.down, false, name))
}

func (p *fakeTarget) Backup(ctx context.Context, name string) error {
	return p.call(ctx, "backup", name)
}

func (p *fakeTarget) RevertDisk(ctx context.Context, name string) error {
	return p.call(ctx, "put back", name)
}

func (p *fakeTarget) StartCopies(ctx context.Context, _ time.Duration, names ...string) (func(context.Context) error, error) {
	return func(ctx context.Context) error { return p.call(ctx, "stop copies", names...) }, p.call(ctx, "start copies", names...)
}

func (p *fakeTarget) StartCopyFirst(ctx context.Context, lead time.Duration, name string) (func(context.Context) error, error) {
	return p.StartCopies(ctx, lead, name)
}

func (p *fakeTarget) Move(ctx context.Context, name string) error {
	return p.set(ctx, "move", p.down, false, name)
}

func (p *fakeTarget) OtherLogStore(ctx context.Context, name string) error {
	if !p.down[name] {
		p.t.Errorf("%s changes its log store while it runs", name)
	}
	return p.call(ctx, "log store", name)
}

func (p *fakeTarget) Save(ctx context.Context) ([]byte, error) {
	return []byte("archive"), p.call(ctx, "save")
}

func (p *fakeTarget) FailDisk(ctx context.Context, name string, _ DiskFailure) error {
	return p.set(ctx, "sicken", p.sick, true, name)
}

func (p *fakeTarget) HealDisks(ctx context.Context, names ...string) error {
	if len(names) == 0 {
		names = namesOf(p.members)
	}
	return p.set(ctx, "cure", p.sick, false, names...)
}

func (p *fakeTarget) Exhaust(ctx context.Context, name string) error {
	return p.set(ctx, "exhaust", p.scarce, true, name)
}

func (p *fakeTarget) ReleaseDescriptors(ctx context.Context, names ...string) error {
	if len(names) == 0 {
		names = namesOf(p.members)
	}
	return p.set(ctx, "spare", p.scarce, false, names...)
}

func (p *fakeTarget) OwnDisks() bool { return true }

func (p *fakeTarget) MayHang() bool { return true }

func (p *fakeTarget) LosePower(ctx context.Context, _ uint64, names ...string) error {
	return p.set(ctx, "lose power", p.down, true, names...)
}

// DataDir returns a data directory with a state file. One page of the file changes 100 ms later, as
// if the member had written it.
func (p *fakeTarget) DataDir(string) string {
	p.calls++
	dir := p.t.TempDir()
	path, pages := filepath.Join(dir, "state.db"), slices.Concat(bytes.Repeat([]byte{1}, pageSize), bytes.Repeat([]byte{2}, pageSize))
	write := func() {
		if err := os.WriteFile(path, pages, 0o600); err != nil {
			p.t.Error(err)
		}
	}
	write()
	pages[pageSize] = 3
	time.AfterFunc(100*time.Millisecond, write)
	return dir
}

func (p *fakeTarget) Rebuild(ctx context.Context) error {
	clear(p.down)
	return p.call(ctx, "found")
}

func (p *fakeTarget) Restore(ctx context.Context, _ []byte) error { return p.call(ctx, "restore") }

func (p *fakeTarget) EdgeStatus(context.Context, string) (EdgeStatus, bool) { return p.edge, true }

func (p *fakeTarget) SetSubset(ctx context.Context, _ int) error { return p.call(ctx, "subset") }

// withEdges adds a site of three edges to a cluster.
func withEdges(members []Member) []Member {
	for i := range 3 {
		members = append(members, Member{Name: fmt.Sprint("k", i+1), Site: "kiosk", Edge: true})
	}
	return members
}

func TestEdgeCycle_FailsIfEdgesKeepEachOtherAlive(t *testing.T) {
	for want, status := range map[string]EdgeStatus{
		"renewed its freshness proof": {Staleness: 4 * time.Second},
		"still claims the path":       {Path: []string{"k2", "k3", "n1"}, Staleness: -1},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newFakeTarget(t, withEdges(cluster(3)))
			p.edge = status
			r := Step{Fault: named(edgeFaults, "edge-cycle"), For: 20 * time.Second}.act(t.Context(), p)
			if r.Err == nil || !strings.Contains(r.Err.Error(), want) {
				t.Errorf("got %v, want %q", r.Err, want)
			}
		})
	}
}

// broken describes the faults that are still in effect, or returns "".
func (p *fakeTarget) broken() string {
	var b []string
	for _, m := range p.members {
		if p.down[m.Name] {
			b = append(b, m.Name+" is down")
		}
		if p.frozen[m.Name] {
			b = append(b, m.Name+" is frozen")
		}
		if p.sick[m.Name] {
			b = append(b, "the disk of "+m.Name+" is sick")
		}
		if p.wrong[m.Name] {
			b = append(b, "the clock of "+m.Name+" is wrong")
		}
		if p.scarce[m.Name] {
			b = append(b, m.Name+" lacks descriptors")
		}
		if p.gone[m.Name] {
			b = append(b, m.Name+" is removed")
		}
	}
	for site, l := range p.bad {
		if l != (Link{}) {
			b = append(b, "the line of "+site+" is bad")
		}
	}
	if len(p.grey) > 0 {
		b = append(b, "grey: "+describe(p.grey))
	}
	if len(p.blocked) > 0 {
		b = append(b, "cut: "+describe(p.blocked))
	}
	return strings.Join(b, ", ")
}

// Each fault runs alone with many seeds. It must act on the target, finish in time, and leave
// nothing broken.
func TestFaults_ActAndLeaveNothingBroken(t *testing.T) {
	for _, f := range forFakeTarget() {
		t.Run(f.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for seed := range uint64(20) {
					p := newFakeTarget(t, withEdges(cluster(3+2*int(seed%2))))
					if err := f.CheckTarget(p); err != nil {
						t.Fatal(err)
					}
					step := Step{Fault: f, For: draw(rand.New(rand.NewPCG(seed, 0)), f.MinDuration, f.MaxDuration), Seed: seed}
					r := step.act(t.Context(), p)
					if r.Err != nil {
						t.Fatalf("seed %d: %v", seed, r.Err)
					}
					if broken := p.broken(); broken != "" {
						t.Fatalf("seed %d leaves it broken: %s", seed, broken)
					}
					if p.calls == 0 || r.What == "" {
						t.Fatalf("seed %d: %d orders, %q", seed, p.calls, r.What)
					}
					if took := r.To.Sub(r.From); took > step.For+2*time.Second {
						t.Fatalf("seed %d took %v, was to take %v", seed, took, step.For)
					}
				}
			})
		})
	}
}

func TestFaults_HaveUniqueNames(t *testing.T) {
	seen := map[string]bool{}
	for _, f := range All() {
		if f.Name == "" || f.What == "" || f.Group == "" || f.Act == nil || f.MaxDuration < f.MinDuration || f.MaxDuration == 0 {
			t.Errorf("%+v is not whole", f)
		}
		if seen[f.Name] || slices.Contains(Groups(), f.Name) {
			t.Errorf("two are called %q", f.Name)
		}
		seen[f.Name] = true
	}
	for list, want := range map[string]int{"": len(All()), "all": len(All()), "bridge": 1, "bridge,kill-one": 2, "line": len(linkFaults)} {
		if found, err := Named(list); err != nil || len(found) != want {
			t.Errorf("%q names %d faults, %v; want %d", list, len(found), err, want)
		}
	}
	if _, err := Named("no-such"); err == nil {
		t.Error("a fault that does not exist was found")
	}
}

func TestPlan_IsDeterminedBySeed(t *testing.T) {
	show := func(seed uint64) string { return fmt.Sprint(Plan(seed, All(), 10*time.Minute)) }
	first := show(1)
	if again := show(1); again != first {
		t.Error("one seed gives two plans")
	}
	if show(2) == first {
		t.Error("two seeds give one plan")
	}
	var last time.Duration
	plan := Plan(7, All(), 10*time.Minute)
	for _, s := range plan {
		if s.At < last || s.At+s.For > 10*time.Minute || s.For < s.Fault.MinDuration || s.For > s.Fault.MaxDuration {
			t.Errorf("%v does not fit", s)
		}
		last = s.At + s.For
	}
	if len(Plan(7, nil, time.Minute)) != 0 {
		t.Error("without faults there is nothing to plan")
	}
	names := map[string]int{}
	for _, s := range Plan(7, partitionFaults, time.Hour)[:2*len(partitionFaults)] {
		parts := Split(s.Fault.Name)
		names[parts[len(parts)-1]]++
	}
	for _, f := range partitionFaults {
		if names[f.Name] != 2 {
			t.Errorf("%s is drawn %d times in two rounds", f.Name, names[f.Name])
		}
	}
}

// In a combined step, the first fault must return at once so that the second one also acts.
func TestPlan_CombinesFaults(t *testing.T) {
	pairs := 0
	for _, s := range Plan(3, All(), 2*time.Hour) {
		parts := Split(s.Fault.Name)
		if len(parts) == 1 {
			continue
		}
		pairs++
		if first, second := named(All(), parts[0]), named(All(), parts[1]); !first.ReturnsAtOnce || first.Group == second.Group || second.Interrupts != "" {
			t.Errorf("%s stands beside %s", first.Name, second.Name)
		}
	}
	if pairs < 20 {
		t.Errorf("%d pairs in two hours", pairs)
	}
	both := withCompanion(named(processFaults, "kill-all"), []Fault{named(partitionFaults, "halves")}, rand.New(rand.NewPCG(1, 1)))
	synctest.Test(t, func(t *testing.T) {
		r := Step{Fault: both, For: time.Second}.act(t.Context(), newFakeTarget(t, cluster(3)))
		if r.Err != nil || !strings.Contains(r.What, "cut ") || !strings.Contains(r.What, "kill ") || r.Fault != "halves + kill-all" {
			t.Errorf("%+v", r)
		}
	})
}

// Run must heal the target both at the end of the plan and when it is canceled at any point.
func TestRun_AlwaysHealsTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(200) {
			p := newFakeTarget(t, withEdges(cluster(3)))
			ctx, cancel := context.WithCancel(t.Context())
			if seed > 0 {
				time.AfterFunc(time.Duration(seed)*273*time.Millisecond, cancel)
			}
			var records []Record
			err := Run(ctx, p, Plan(seed, slices.DeleteFunc(forFakeTarget(), func(f Fault) bool { return seed == 0 && IsGrey(f) }), time.Minute), func(r Record) { records = append(records, r) })
			cancel()
			if broken := p.broken(); err != nil || broken != "" {
				t.Fatalf("seed %d: %v; %s", seed, err, broken)
			}
			for i, r := range records {
				if r.Fault == "" || r.To.Before(r.From) || (i > 0 && r.From.Before(records[i-1].To)) {
					t.Fatalf("seed %d: record %+v", seed, r)
				}
			}
			if seed == 0 && len(records) < 5 {
				t.Fatalf("only %d faults in a minute", len(records))
			}
		}
	})
}

func TestRun_ReportsFailuresButNotMisses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeTarget(t, withEdges(cluster(3)))
		full := errors.New("no such process")
		p.fail = func(call string) error {
			if call == "kill" {
				return full
			}
			return nil
		}
		plan := []Step{{Fault: named(processFaults, "kill-one"), For: time.Second}}
		if err := Run(t.Context(), p, plan, nil); !errors.Is(err, full) {
			t.Errorf("got %v", err)
		}
		var got Record
		plan = []Step{{Fault: named(phaseFaults, "kill-in-delta"), For: time.Second}}
		p.fail = func(call string) error {
			if call == "bring" {
				return fmt.Errorf("%w: it was too late", ErrMissed)
			}
			return nil
		}
		if err := Run(t.Context(), p, plan, func(r Record) { got = r }); err != nil || !errors.Is(got.Err, ErrMissed) {
			t.Errorf("a missed moment is an error: %v, %+v", err, got)
		}
	})
}

// bare is a Target without any optional ability.
type bare struct{ Target }

func TestFault_RejectsUnsuitableTarget(t *testing.T) {
	for _, f := range All() {
		lacks := f.CheckTarget(bare{newFakeTarget(t, cluster(3))})
		if (lacks != nil) != (len(f.Needs) > 0) {
			t.Errorf("%s: needs %d abilities, says %v", f.Name, len(f.Needs), lacks)
		}
	}
	p := newFakeTarget(t, []Member{{Name: "n1", Site: "home", Voter: true}, {Name: "n2", Site: "home", Voter: true}})
	for _, name := range []string{"bridge", "cut-site", "leader-with-learner", "spare-stands-in"} {
		if named(All(), name).CheckTarget(p) == nil {
			t.Errorf("%s fits two voters at one site", name)
		}
	}
	if err := Heal(t.Context(), bare{newFakeTarget(t, cluster(3))}); err != nil {
		t.Errorf("heal: %v", err)
	}
}
