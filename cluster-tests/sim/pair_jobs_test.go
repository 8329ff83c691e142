//go:build linux

package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
)

var withLearner = plan{sites: map[string]int{"east": 1}}

func wantError(t *testing.T, err, want error, text string) {
	t.Helper()
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("%v, want %v with %q", err, want, text)
	}
}

func TestPairMirror_ReportsLagAndDeliversDeletesAfterOutage(t *testing.T) {
	withPair(t, withLearner, plan{}, func(t *testing.T, a, b *side) {
		a.write("gone=1 kept=1")
		a.begin(jobTo(command.JobMirror, "m", b.at("")))
		a.awaitJob("m", func(j command.Job) bool { return j.Node == "a-e1" && caughtUp(j) })
		a.net.Block(apart(a.members, b.members))
		a.write("gone kept=2 new=1")
		began := time.Now()
		// The learner hands the job to the voter, which keeps measuring the lag.
		job := a.awaitJob("m", func(j command.Job) bool {
			return j.Node == "a-n1" && j.State == command.JobWaiting && j.Lag.Changes == 3
		})
		if off := time.Since(began).Seconds() - job.Lag.Seconds; off < -1 || off > 3 {
			t.Errorf("the lag is %+v after %v", job.Lag, time.Since(began))
		}
		a.net.Block(apart(a.members[1:], b.members))
		b.awaitKeys("kept=2 new=1")
		a.awaitJob("m", caughtUp)
	})
}

func TestPairMirror_RecoversFromCompactionRestoreAndRevert(t *testing.T) {
	short := plan{edit: func(c *agent.Config) { c.History = command.Retention{Age: time.Minute, Changes: 1, Bytes: 1 << 20} }}
	withPair(t, short, plan{}, func(t *testing.T, a, b *side) {
		a.write("k=1 old=1")
		sourceSnapshot, err := a.Save(a.ctx)
		a.must(err)
		b.write("stray=1")
		targetSnapshot, err := b.Save(b.ctx)
		b.must(err)
		spec := jobTo(command.JobMirror, "m", b.at(""))
		spec.Replace = true
		a.begin(spec, command.EffectMassDelete)
		b.awaitKeys("k=1 old=1")
		comparedSince := func(why string) {
			t.Helper()
			a.awaitJob("m", func(j command.Job) bool { return caughtUp(j) && strings.Contains(fmt.Sprint(j.Notes), why) })
		}

		t.Log("history no longer reaches back")
		a.mustJob(a.kv.PauseJob(a.ctx, "m"))
		a.write("old k=2")
		time.Sleep(2 * time.Minute)
		a.write("k=3 k=4")
		time.Sleep(10 * time.Second)
		b.awaitKeys("k=1 old=1")
		a.mustJob(a.kv.ResumeJob(a.ctx, "m"))
		b.awaitKeys("k=4")
		comparedSince("the oldest retained revision")

		t.Log("each side restores an archive from before the mirror")
		a.must(a.Restore(a.ctx, sourceSnapshot))
		b.awaitKeys("k=1 old=1")
		b.must(b.Restore(b.ctx, targetSnapshot))
		b.awaitKeys("k=1 old=1")
		_, _, err = b.kv.Put(b.ctx, "k", nil)
		wantError(t, err, command.ErrMirrored, "http://a-n1:8500/")

		t.Log("the source's disk is put back, and other changes get the same revisions")
		a.restart(func(m *member) { a.must(a.Backup(a.ctx, m.Name)) })
		a.write("lost=1")
		b.awaitKeys("k=1 lost=1 old=1")
		a.net.Block(apart(a.members, b.members))
		a.restart(func(m *member) { a.must(a.RevertDisk(a.ctx, m.Name)) })
		a.write("other=1 k=5 k=6")
		a.net.Block(nil)
		a.awaitJob("m", in(command.JobFailed, "nothing was deleted"))
		b.awaitKeys("k=1 lost=1 old=1")
		a.write("lost=1")
		a.mustJob(a.kv.ResumeJob(a.ctx, "m"))
		b.awaitKeys("k=6 lost=1 old=1 other=1")
		comparedSince("belongs to a different history")
	})
}

func TestPairMirror_StopsIfCompactionHidesARevert(t *testing.T) {
	short := plan{edit: func(c *agent.Config) { c.History = command.Retention{Age: time.Minute, Changes: 1, Bytes: 1 << 20} }}
	withPair(t, short, plan{}, func(t *testing.T, a, b *side) {
		a.begin(jobTo(command.JobMirror, "m", b.at("")))
		a.restart(func(m *member) { a.must(a.Backup(a.ctx, m.Name)) })
		a.write("lost=1")
		b.awaitKeys("lost=1")
		a.net.Block(apart(a.members, b.members))
		a.restart(func(m *member) { a.must(a.RevertDisk(a.ctx, m.Name)) })
		a.write("k=1 k=2 k=3 k=4 k=5 k=6")
		time.Sleep(2 * time.Minute)
		a.write("k=7 k")
		time.Sleep(10 * time.Second)
		a.net.Block(nil)
		a.awaitJob("m", func(j command.Job) bool { return j.State == command.JobFailed })
		b.awaitKeys("lost=1")
	})
}

func TestPairMirror_OwnershipLifecycle(t *testing.T) {
	withPair(t, plan{}, plan{}, func(t *testing.T, a, b *side) {
		spec := jobTo(command.JobMirror, "m", b.at("theirs/"))
		spec.From.Prefix, spec.Forward = "ours/", true
		a.begin(spec)
		b.write("theirs/a%b?=1 theirs/gone=1 theirs/gone")
		if got := b.keys(""); !maps.Equal(got, map[string]string{"theirs/a%b?": "1"}) {
			t.Errorf("right after forwarded writes: %v", got)
		}
		a.awaitKeys("ours/a%b?=1")
		_, _, err := b.kv.Put(b.ctx, "theirs/k", nil, client.CAS(0))
		wantError(t, err, command.ErrMirrored, "http://a-n1:8500/ours/")
		_, _, err = b.kv.Put(b.ctx, "theirs/k", nil, client.Await("", 0))
		wantError(t, err, command.ErrMirrored, "http://a-n1:8500/ours/")
		_, err = a.kv.StartJob(a.ctx, jobTo(command.JobMirror, "second", b.at("theirs/x/")))
		wantError(t, err, command.ErrMirrored, "mirror m@")

		t.Log("a switch brings the last change")
		a.mustJob(a.kv.PauseJob(a.ctx, "m"))
		a.write("ours/a%b? ours/k=1")
		a.mustJob(a.kv.SwitchJob(a.ctx, "m"))
		a.awaitJob("m", in(command.JobDone, ""))
		b.awaitKeys("theirs/k=1")
		b.write("theirs/k")
		a.must(a.kv.EndJob(a.ctx, "m", false))

		t.Log("an owner's address that leads back to the target")
		spec.From.Prefix, spec.Owner = "theirs/", b.at("")
		a.begin(spec)
		_, _, err = b.kv.Put(b.ctx, "theirs/k", nil)
		wantError(t, err, command.ErrMirrored, "")

		t.Log("the target takes the keys while their owner is away")
		a.net.Block(apart(a.members, b.members))
		a.write("theirs/k=late")
		wantError(t, a.kv.EndJob(a.ctx, "m", false), command.ErrRemote, "--force")
		mirrors, err := b.kv.Mirrors(b.ctx)
		b.must(err)
		b.must(b.kv.ReleaseMirror(b.ctx, mirrors[0].ID))
		b.write("theirs/k=own")
		a.net.Block(nil)
		a.awaitJob("m", in(command.JobFailed, "released"))
		b.awaitKeys("theirs/k=own")
		a.await(func() string {
			troubled := a.metric(a.ctx, a.members[0], "holdfast_jobs_troubled")
			return unless(troubled == "1", "%q jobs are troubled, though a mirror has failed", troubled)
		})
	})
}

// results returns the per-key results of a job. It waits for the job to finish, unless once is set.
func (s *side) results(id string, once bool) (all []string) {
	s.mustJob(s.kv.FollowJob(s.ctx, id, client.Follow{
		Until: func(command.Job) bool { return once },
		Result: func(r command.KeyResult) error {
			all = append(all, fmt.Sprint(r.Outcome, " ", r.Key, " ", r.Detail))
			return nil
		},
	}))
	return all
}

func (s *side) wantResults(id string, once bool, want string) {
	s.t.Helper()
	if got := strings.Join(s.results(id, once), "\n"); !strings.Contains(got, want) {
		s.t.Errorf("results lack %q:\n%s", want, got)
	}
}

func TestPairJobs_ReportValuesTooLargeForTarget(t *testing.T) {
	withPair(t, withLearner, plan{edit: func(c *agent.Config) { c.MaxValue = 4 }}, func(t *testing.T, a, b *side) {
		a.begin(jobTo(command.JobMirror, "m", b.at("m/")))
		a.write("m/large=12345 m/small=1 s/large=12345 s/small=1")
		move := jobTo(command.JobSend, "s", b.at("s/"))
		move.Mode = command.ModeMove
		a.begin(move)
		a.wantResults("s", false, "refused large the value is too large: 5 bytes")
		a.awaitKeys("m/large=12345 m/small=1 s/large=12345")
		a.awaitJob("m", in(command.JobFollowing, "rejects some keys"))
		a.wantResults("m", true, "refused large")
		b.awaitKeys("m/small=1 s/small=1")
		b.restart(func(m *member) { m.cfg.MaxValue = 5 })
		b.awaitKeys("m/large=12345 m/small=1 s/small=1")
		a.awaitJob("m", caughtUp)
	})
}

func TestPairMove_WaitsWhileTargetDiskIsFull(t *testing.T) {
	withPair(t, plan{}, plan{disks: mountDisks(t, []string{"b-n1"})}, func(t *testing.T, a, b *side) {
		a.fill("", 128)
		cargo, move := a.keys(""), jobTo(command.JobSend, "s", b.at(""))
		move.Mode, move.Rate = command.ModeMove, 64<<10
		a.begin(move)
		a.awaitJob("s", func(j command.Job) bool { return j.Counts.WireBytes > 128<<10 })
		b.must(b.FailDisk(b.ctx, "b-n1", fault.DiskFailure{NoSpace: true}))
		t.Log(a.awaitJob("s", in(command.JobWaiting, "")).Problem)
		if !maps.Equal(a.keys(""), cargo) {
			t.Error("keys have left the source")
		}
		b.must(b.HealDisks(b.ctx))
		b.startAll()
		if job := a.awaitJob("s", in(command.JobDone, "")); job.Counts.Moved != 128 || job.Counts.Unsettled() > 0 || !maps.Equal(b.keys(""), cargo) {
			t.Errorf("%+v", job.Counts)
		}
	})
}

func TestPairJobs_ShareWANRate(t *testing.T) {
	const rate = 32 << 10
	withPair(t, plan{edit: func(c *agent.Config) { c.WANRate = rate }}, plan{}, func(t *testing.T, a, b *side) {
		a.fill("out/", 32)
		b.fill("in/", 32)
		began := time.Now()
		a.begin(jobTo(command.JobSend, "out", b.at("out/")))
		a.begin(command.JobSpec{ID: "in", Kind: command.JobSend, From: b.at("in/"), To: []command.Endpoint{{Prefix: "in/"}}})
		keys := len(a.results("out", false)) + len(a.results("in", false))
		if got := 64 * 16 << 10 / time.Since(began).Seconds(); keys != 64 || got > 1.05*rate || got < 0.8*rate { // in virtual time
			t.Errorf("%d keys at %.0f bytes a second", keys, got)
		}
	})
}

// tokens bootstraps ACLs, and returns a function that creates a token with the given rules.
func (s *side) tokens() func(rules string) client.Token {
	root, _, err := s.kv.BootstrapACL(s.ctx, "")
	s.must(err)
	s.kv = s.as(root.SecretID)
	made := 0
	return func(rules string) client.Token {
		made++
		policy, _, err := s.kv.PutPolicy(s.ctx, client.Policy{Name: fmt.Sprint("p", made), Rules: rules})
		s.must(err)
		token, _, err := s.kv.PutToken(s.ctx, client.Token{Policies: []client.Link{{ID: policy.ID}}})
		s.must(err)
		return token
	}
}

func TestPairMirror_KeepsKeysWhenResumedWithWrongCredentials(t *testing.T) {
	guarded := plan{edit: func(c *agent.Config) { c.ACL = agent.ACL{Enabled: true, Allow: true} }}
	withPair(t, plan{}, guarded, func(t *testing.T, a, b *side) {
		b.tokens()
		rooted, _, err := b.kv.PutToken(b.ctx, client.Token{Root: "team/"})
		b.must(err)
		b.write("m/k=1 team/m/k=other")
		a.begin(command.JobSpec{ID: "m", Kind: command.JobMirror, From: b.at("m/"), To: []command.Endpoint{{Prefix: "m/"}}}, command.EffectExpose)
		a.awaitKeys("m/k=1")
		_, err = a.kv.ResumeJob(a.ctx, "m", command.Credentials{Key: "no key"})
		wantError(t, err, command.ErrInvalidJob, "PEM")
		a.mustJob(a.kv.ResumeJob(a.ctx, "m", command.Credentials{Token: rooted.SecretID}))
		a.awaitJob("m", in(command.JobFailed, "token has changed since the job was created"))
		a.awaitKeys("m/k=1")
	})
}

func TestPairJobs_AuthorizeOnBothSidesAndStopOnRevocation(t *testing.T) {
	guarded := withLearner // the default policy is allow, so that the test itself needs no token
	guarded.edit = func(c *agent.Config) { c.ACL = agent.ACL{Enabled: true, Allow: true} }
	withPair(t, guarded, guarded, func(t *testing.T, a, b *side) {
		ours, theirs := a.tokens(), b.tokens()
		cond, there := ours(`key_prefix "s/secret/" { policy = "deny" }`), theirs(`key "s/fixed" { policy = "read" }`)
		a.write("s/fixed=1 s/k=1 s/secret/k=1")
		spec := jobTo(command.JobSend, "s", b.at("s/"))
		spec.To[0].Credentials.Token = there.SecretID
		_, err := a.as(cond.SecretID).StartJob(a.ctx, spec)
		wantError(t, err, command.ErrForbidden, `key_prefix "s/secret/"`)
		spec.Except = []string{"secret/"}
		a.mustJob(a.as(cond.SecretID).StartJob(a.ctx, spec))
		a.wantResults("s", false, "refused fixed token "+there.AccessorID+" may not write this key")
		_, err = a.as(ours(`key_prefix "s/" { policy = "deny" }`).SecretID).JobResults(a.ctx, "s", "")
		wantError(t, err, command.ErrForbidden, "all keys of job s")
		spec.ID, spec.Kind, spec.Replace = "m", command.JobMirror, true
		_, err = a.kv.StartJob(a.ctx, spec)
		wantError(t, err, command.ErrForbidden, `key "s/fixed"`)

		spec.From.Prefix, spec.To[0].Prefix = "m/", "m/"
		a.mustJob(a.as(cond.SecretID).StartJob(a.ctx, spec))
		job := a.awaitJob("m", func(j command.Job) bool { return caughtUp(j) && j.Node == "a-e1" }) // the learner has fetched the key
		a.must(filepath.WalkDir(a.members[0].cfg.DataDir, func(path string, _ fs.DirEntry, _ error) error {
			if stored, _ := os.ReadFile(path); bytes.Contains(fmt.Appendf(stored, "%#v", job), []byte(there.SecretID)) {
				t.Errorf("the secret can be read in %s, or in the job", path)
			}
			return nil
		}))

		_, err = b.kv.DeleteToken(b.ctx, there.AccessorID)
		b.must(err)
		a.write("m/k=1")
		a.awaitJob("m", in(command.JobWaiting, "ACL not found"))
		a.mustJob(a.as(cond.SecretID).ResumeJob(a.ctx, "m", command.Credentials{Token: theirs("").SecretID}))
		b.awaitKeys("m/k=1 s/k=1")

		_, err = a.kv.DeleteToken(a.ctx, cond.AccessorID)
		a.must(err)
		a.write("m/k=2")
		a.awaitJob("m", in(command.JobWaiting, "the token that created the job has expired or was deleted"))
		b.awaitKeys("m/k=1 s/k=1")
		a.mustJob(a.kv.ResumeJob(a.ctx, "m"))
		b.awaitKeys("m/k=2 s/k=1")
	})
}

func TestPairSend_LimitsRateWithinOneCluster(t *testing.T) {
	const rate = 32 << 10
	withPair(t, plan{}, plan{}, func(t *testing.T, a, _ *side) {
		a.fill("a/", 64)
		began := time.Now()
		a.begin(command.JobSpec{ID: "s", Kind: command.JobSend, From: command.Endpoint{Prefix: "a/"}, To: []command.Endpoint{{Prefix: "b/"}}, Rate: rate})
		keys := len(a.results("s", false))
		if got := 64 * 16 << 10 / time.Since(began).Seconds(); keys != 64 || got > 1.05*rate || got < 0.8*rate { // in virtual time
			t.Errorf("%d keys at %.0f bytes a second", keys, got)
		}
	})
}
