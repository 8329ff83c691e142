//go:build linux

package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// side is one of two clusters that share a network, together with a client for it.
type side struct {
	*Cluster
	t   *testing.T
	ctx context.Context
	kv  *client.Client
}

// withPair runs a test with two clusters, "a" and "b", that are a round trip of 20 ms apart. A plan
// that specifies no voters gets one.
func withPair(t *testing.T, a, b plan, scene func(t *testing.T, a, b *side)) {
	dir := runDir(t)
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(a.seed, func(x, y *simnet.Host) simnet.Link {
			if x.Site != y.Site && x.Site != "" && y.Site != "" {
				return simnet.Link{Latency: 10 * time.Millisecond, Jitter: time.Millisecond}
			}
			return simnet.Link{Latency: 200 * time.Microsecond}
		})
		var sides []*side
		defer time.Sleep(time.Minute) // let idle connections time out
		for i, p := range []plan{a, b} {
			p.dir, p.net, p.prefix, p.voters, p.logStore, p.level = dir, network, []string{"a-", "b-"}[i], max(p.voters, 1), "wal", hclog.Info
			p.hardware = func(string) hardware { return hardware{} }
			s := &side{t: t, ctx: t.Context()}
			var err error
			s.Cluster, err = newCluster(p)
			s.must(err)
			defer func() { s.must(s.close()) }()
			s.startAll()
			s.must(s.awaitInSync(formTime))
			s.kv, sides = s.as(""), append(sides, s)
		}
		scene(t, sides[0], sides[1])
	})
}

func (s *side) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *side) startAll() {
	for _, m := range s.members {
		s.must(s.Start(s.ctx, m.Name))
		m.run.process.Resume()
	}
}

// restart stops all nodes, calls the given function for each, and starts them again.
func (s *side) restart(between func(*member)) {
	for _, m := range s.members {
		s.must(s.stop(m))
		between(m)
	}
	s.startAll()
	s.must(s.awaitInSync(recoverTime))
}

// as returns a client that uses the given token.
func (s *side) as(token string) *client.Client {
	c, err := client.New(client.Config{Addresses: s.at("").Addresses, Token: token, HTTP: s.operator})
	s.must(err)
	return c
}

func (s *side) at(prefix string) command.Endpoint {
	e := command.Endpoint{Prefix: prefix}
	for _, m := range s.members {
		e.Addresses = append(e.Addresses, "http://"+m.cfg.AdvertiseHTTP)
	}
	return e
}

// apart returns the directions to block in order to separate some members from others.
func apart(some, others []*member) (blocked []simnet.Direction) {
	for _, x := range some {
		for _, y := range others {
			if x != y {
				blocked = append(blocked, simnet.Direction{From: x.Name, To: y.Name}, simnet.Direction{From: y.Name, To: x.Name})
			}
		}
	}
	return blocked
}

// write executes space-separated commands: "a=1" sets a key, and "b" deletes one.
func (s *side) write(words string) {
	s.t.Helper()
	for word := range strings.FieldsSeq(words) {
		var err error
		if key, value, put := strings.Cut(word, "="); put {
			_, _, err = s.kv.Put(s.ctx, key, []byte(value))
		} else {
			_, _, err = s.kv.Delete(s.ctx, key)
		}
		s.must(err)
	}
}

// fill writes count values of 16 KiB under a prefix.
func (s *side) fill(prefix string, count int) {
	for i := range count {
		s.write(fmt.Sprintf("%s%d=%016384d", prefix, i, i))
	}
}

// keys returns the keys and values under a prefix, or nil if they cannot be read.
func (s *side) keys(prefix string) map[string]string {
	all := map[string]string{}
	if _, err := s.as("").Export(s.ctx, prefix, func(p client.Pair) error { all[p.Key] = string(p.Value); return nil }, client.Consistent()); err != nil {
		return nil
	}
	return all
}

// await polls until check returns "". After five minutes it fails the test with check's last
// message.
func (s *side) await(check func() string) {
	s.t.Helper()
	for end := time.Now().Add(5 * time.Minute); ; time.Sleep(250 * time.Millisecond) {
		if wrong := check(); wrong == "" {
			return
		} else if time.Now().After(end) {
			s.t.Fatalf("%.2000s", wrong)
		}
	}
}

func unless(ok bool, format string, args ...any) string {
	if ok {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// awaitKeys waits until the cluster holds exactly the given keys, written as "a=1 b=2".
func (s *side) awaitKeys(want string) {
	s.t.Helper()
	s.await(func() string {
		all, got := s.keys(""), []string{}
		for _, key := range slices.Sorted(maps.Keys(all)) {
			got = append(got, key+"="+all[key])
		}
		return unless(strings.Join(got, " ") == want, "keys are %v, want %s", got, want)
	})
}

func (s *side) awaitJob(id string, is func(command.Job) bool) (job command.Job) {
	s.t.Helper()
	s.await(func() string {
		var err error
		job, err = s.kv.Job(s.ctx, id)
		return unless(err == nil && is(job), "the job is %+v, lag %+v, %v", job.JobProgress, job.Lag, err)
	})
	return job
}

func in(state command.JobState, problem string) func(command.Job) bool {
	return func(j command.Job) bool { return j.State == state && strings.Contains(j.Problem, problem) }
}

func caughtUp(j command.Job) bool {
	return j.State == command.JobFollowing && j.Problem == "" && j.Lag.Changes == 0
}

func jobTo(kind command.JobKind, id string, to command.Endpoint) command.JobSpec {
	return command.JobSpec{ID: id, Kind: kind, From: command.Endpoint{Prefix: to.Prefix}, To: []command.Endpoint{to}}
}

// begin starts a job. For a mirror, it also waits until the mirror has caught up.
func (s *side) begin(spec command.JobSpec, accepted ...command.EffectKind) {
	s.t.Helper()
	s.mustJob(s.kv.StartJob(client.AllowEffects(s.ctx, accepted...), spec))
	if spec.Kind == command.JobMirror {
		s.awaitJob(spec.ID, caughtUp)
	}
}

func (s *side) mustJob(_ command.Job, err error) {
	s.t.Helper()
	s.must(err)
}
