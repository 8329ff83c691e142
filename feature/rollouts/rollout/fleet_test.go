package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store"
)

// fleet runs an engine on a real state machine, in virtual time. Its sites are named s1, s2 and so on.
type fleet struct {
	*store.State
	t       *testing.T
	machine *fsm.FSM
	engine  *Engine
	stop    func()
	changed wake.Signal

	mu          wake.Mutex // guards the fields below
	index       uint64
	surveys     int
	online      map[string]bool
	reports     map[string][]command.SiteReport
	unjournaled error
}

func withFleet(t *testing.T, sites int, test func(f *fleet)) {
	synctest.Test(t, func(t *testing.T) {
		s, err := store.OpenState(store.StateConfig{Dir: t.TempDir(), MaxData: 1 << 28})
		if err != nil {
			t.Fatal(err)
		}
		f := &fleet{
			State: s, t: t, machine: fsm.New(s, func(err error) { t.Error(err) }), stop: func() {},
			online: map[string]bool{}, reports: map[string][]command.SiteReport{},
		}
		defer func() { f.stop(); f.must(s.Close()) }()
		for i := range sites {
			site := fmt.Sprint("s", i+1)
			f.label(site, "main")
			f.put("shops/"+site+"/", "a=0")
		}
		f.put("release/", "a=1")
		f.failOver()
		test(f)
	})
}

func (f *fleet) locked(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

func (f *fleet) Propose(_ context.Context, c command.Command) (res command.Result, _ error) {
	f.locked(func() {
		f.index++
		entry := command.Append(logentry.NewEntry(0), c)
		logentry.SetTime(entry, 0, time.Now())
		res = f.machine.Apply(&raft.Log{Index: f.index, Term: 1, Data: entry}).([]command.Result)[0]
	})
	return res, command.Validate(c)
}

func (f *fleet) AwaitRequired(context.Context, command.Command, uint64) (err error) {
	f.locked(func() { err = f.unjournaled })
	return err
}

func (f *fleet) Survey(context.Context) (s Survey, _ error) {
	f.locked(func() { s, f.surveys = Survey{maps.Clone(f.online)}, f.surveys+1 })
	return s, nil
}

func (f *fleet) OfAt(_ command.View, site string) (reports []command.SiteReport) {
	f.locked(func() { reports = f.reports[site] })
	return reports
}

func (f *fleet) Changed() <-chan struct{} { return f.changed.Wait() }

func (f *fleet) failOver() {
	f.stop()
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	f.engine, f.stop = New(f, f, hclog.NewNullLogger()), func() { cancel(); running.Wait() }
	running.Go(func() { f.engine.Run(ctx) })
}

func (f *fleet) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fleet) commit(c command.Command) {
	f.t.Helper()
	res, err := f.Propose(f.t.Context(), c)
	f.must(errors.Join(err, res.Err))
}

func (f *fleet) label(site, ring string) {
	f.setOnline(site, true)
	f.commit(&command.SettingPut{Name: command.SettingsOfSiteLabels + site, Value: fmt.Appendf(nil, `{"ring":%q}`, ring)})
}

func (f *fleet) setOnline(site string, online bool) { f.locked(func() { f.online[site] = online }) }

// put writes pairs such as "a=1 b=2".
func (f *fleet) put(prefix, pairs string) {
	for pair := range strings.FieldsSeq(pairs) {
		name, value, _ := strings.Cut(pair, "=")
		f.commit(&command.Put{Key: prefix + name, Value: []byte(value)})
	}
}

func (f *fleet) report(site string, reports ...command.SiteReport) {
	f.locked(func() { f.reports[site] = reports })
	f.changed.Notify()
}

// applied returns the report of a program that has read a prefix just now.
func (f *fleet) applied(prefix string) command.SiteReport {
	v, err := f.View()
	f.must(err)
	defer v.Close()
	index, err := v.PrefixRevision(prefix)
	f.must(err)
	return command.SiteReport{Prefix: prefix, Index: index, State: command.SiteApplied}
}

// apply reports a success at the sites, and lets a little more than the bake time pass.
func (f *fleet) apply(sites ...string) {
	for _, site := range sites {
		f.report(site, f.applied("shops/"+site+"/"))
	}
	time.Sleep(7 * time.Second)
}

func (f *fleet) fail(site string) {
	r := f.applied("shops/" + site + "/")
	r.FailedIndex, r.Failure = r.Index, "broken"
	f.report(site, r)
	time.Sleep(time.Second)
}

func spec(id string, waves ...string) command.RolloutSpec {
	return command.RolloutSpec{ID: id, From: "release/", To: "shops/{site}/", Sites: []string{"s*"}, Waves: waves, Bake: "5s"}
}

func (f *fleet) serve(q Request) error {
	_, err := f.engine.Serve(f.t.Context(), q)
	time.Sleep(2 * time.Second)
	return err
}

func (f *fleet) start(s command.RolloutSpec) {
	f.t.Helper()
	f.must(f.serve(Request{Action: Start, Spec: s}))
}

func (f *fleet) act(id string, action command.RolloutAction, force bool) error {
	return f.serve(Request{Action: action, Spec: spec(id), Force: force})
}

// complete rolls out new keys in one wave.
func (f *fleet) complete(id, pairs, selector string) {
	f.t.Helper()
	f.put("release/", pairs)
	s := spec(id, "100%")
	s.Sites = []string{selector}
	f.start(s)
	f.must(f.act(id, command.RolloutApprove, true))
	f.wantState(id, command.RolloutComplete, "")
}

func (f *fleet) wantState(id string, state command.RolloutState, reason string) command.Rollout {
	f.t.Helper()
	all, err := f.engine.Serve(f.t.Context(), Request{Action: Get, Spec: spec(id)})
	f.must(err)
	if r := all[0]; r.State != state || !strings.Contains(r.Reason, reason) {
		f.t.Fatalf("the rollout is %s (%s), want %s (%s)", r.State, r.Reason, state, reason)
	}
	return all[0]
}

func (f *fleet) wantKeys(want string) {
	f.t.Helper()
	v, err := f.View()
	f.must(err)
	defer v.Close()
	var pairs []string
	f.must(v.Scan("shops/", "", func(r command.Record) bool {
		pairs = append(pairs, r.Key[len("shops/"):]+"="+string(r.Value))
		return true
	}))
	if got := strings.Join(pairs, " "); got != want {
		f.t.Fatalf("the sites have %s, want %s", got, want)
	}
}

func (f *fleet) wantError(err error, text string) {
	f.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		f.t.Fatalf("got the error %v, want one with %q", err, text)
	}
}
