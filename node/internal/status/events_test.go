package status

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// eventScript feeds observations to the EventLog of the node n1, in virtual time.
type eventScript struct {
	t      *testing.T
	ev     EventLog
	out    bytes.Buffer
	now    observation
	silent map[string]bool // the members from which nothing arrives
}

func newEventScript(t *testing.T, members ...string) *eventScript {
	s := &eventScript{t: t, now: observation{at: time.Now()}, silent: map[string]bool{}}
	s.ev.Env = coretest.Env(core.Config{Heartbeat: time.Second, Self: command.Member{Name: "n1", Site: "home"}})
	s.ev.Log = hclog.New(&hclog.LoggerOptions{Output: &s.out, DisableTime: true})
	for _, m := range members {
		site, name, _ := strings.Cut(m, "/")
		s.now.members = append(s.now.members, memberLink{
			ID: name + "-id", Name: name, Site: site, Role: command.RoleLearner, timeout: nodestatus.SilentAfter,
		})
	}
	return s
}

// expect lets the time d pass, and checks that exactly the given lines are logged in that time.
func (s *eventScript) expect(d time.Duration, lines ...string) {
	s.t.Helper()
	for end := s.now.at.Add(d); s.now.at.Before(end); {
		s.now.at = s.now.at.Add(250 * time.Millisecond)
		for i, m := range s.now.members {
			if !s.silent[m.Name] {
				s.now.members[i].heard = s.now.at
			}
		}
		s.ev.record(s.now)
	}
	got := strings.ReplaceAll(strings.TrimSpace(s.out.String()), "]  ", "] ")
	if want := strings.Join(lines, "\n"); got != want {
		s.t.Errorf("logged:\n%s\nwant:\n%s", got, want)
	}
	s.out.Reset()
}

func TestEventLog_LogsEachLeaderOnce(t *testing.T) {
	s := newEventScript(t)
	s.expect(time.Second)
	s.now.leader = namedLeader{"n2", 2}
	s.expect(time.Minute, "[INFO] following a new leader: leader=n2 term=2")
	s.now.leader = namedLeader{}
	s.expect(time.Second)
	s.now.leader = namedLeader{"n2", 2}
	s.expect(time.Second)
	s.now.leader = namedLeader{"n1", 3}
	s.expect(time.Minute, "[INFO] this node is now the leader: leader=n1 term=3 previous=n2")
}

func TestEventLog_LogsEachOutageOnce(t *testing.T) {
	for kind, lines := range map[core.ProblemKind][2]string{
		core.ProblemNoQuorum: {"[ERROR] quorum lost; writes fail until a majority of the voters is reachable", "[INFO] quorum regained; writes succeed again"},
		core.ProblemCutOff:   {"[WARN] this node is cut off from the home site; writes to it fail, and its reads may be stale", "[INFO] this node is connected to the home site again"},
	} {
		s := newEventScript(t)
		s.now.leader = namedLeader{"n2", 2}
		s.expect(time.Second, "[INFO] following a new leader: leader=n2 term=2")
		for range 2 {
			s.now.problem = core.Problem{Kind: kind, Text: "cause", Lasted: 3 * time.Second}
			s.expect(time.Minute, lines[0]+": because=cause")
			s.now.problem = core.Problem{Kind: core.ProblemNoLeader}
			s.expect(time.Second)
			s.now.problem = core.Problem{}
			s.expect(time.Minute, lines[1]+": leader=n2 after=1m3s")
		}
	}
}

func TestEventLog_WarnsOnlyLateAfterAStart(t *testing.T) {
	s := newEventScript(t)
	s.now.problem = core.Problem{Kind: core.ProblemNotJoined}
	s.expect(time.Hour)

	s = newEventScript(t)
	s.now.problem = core.Problem{Kind: core.ProblemNoQuorum, Text: "cause"}
	s.expect(core.StartupGrace*time.Second, "[INFO] waiting for a leader: because=cause")
	s.expect(time.Minute, "[ERROR] quorum lost; writes fail until a majority of the voters is reachable: because=cause")
}

func TestEventLog_StaggeredStartHasNoWarnings(t *testing.T) {
	s := newEventScript(t, "home/n3")
	s.silent["n3"] = true
	s.now.problem = core.Problem{Kind: core.ProblemNoLeader, Text: "cause"}
	s.expect(10*time.Second, "[INFO] waiting for a leader: because=cause")
	s.now.leader = namedLeader{"n1", 2} // no probe has succeeded yet
	s.expect(500*time.Millisecond, "[INFO] this node is now the leader: leader=n1 term=2")
	s.now.problem = core.Problem{}
	s.expect(10 * time.Second)
	s.expect(time.Minute, "[WARN] lost contact with a member: name=n3 site=home role=learner")
}

func TestEventLog_DoesNotCallAPauseARecovery(t *testing.T) {
	s := newEventScript(t)
	s.expect(time.Minute)
	s.now.problem = core.Problem{Kind: core.ProblemBehind, Text: "cause"}
	s.expect(2*time.Second, "[WARN] this node is degraded: because=cause")
	s.now.problem, s.now.inactive = core.Problem{}, true
	s.expect(time.Minute)
}

func TestEventLog_LogsLostMember(t *testing.T) {
	s := newEventScript(t, "home/s1", "east/e1", "east/e2")
	s.expect(time.Minute)
	s.silent = map[string]bool{"s1": true, "e2": true}
	s.expect(nodestatus.SilentAfter)
	s.expect(time.Minute,
		"[WARN] lost contact with a member: name=e2 site=east role=learner",
		"[WARN] lost contact with a member: name=s1 site=home role=learner")
	s.silent["s1"] = false
	s.expect(time.Minute, "[INFO] regained contact with a member: name=s1 site=home after=1m3s")
}

func TestEventLog_LogsLostSiteAsOneEvent(t *testing.T) {
	s := newEventScript(t, "east/e1", "east/e2", "west/w1")
	s.expect(time.Minute)
	s.silent["e1"] = true
	s.expect(time.Second)
	s.silent["e2"] = true
	s.expect(time.Minute, `[WARN] lost contact with a site: site=east members="e1,e2"`)
	s.silent["e1"] = false
	s.expect(nodestatus.SilentAfter, "[INFO] regained contact with a site: site=east after=1m0s")
	s.expect(time.Minute, "[WARN] lost contact with a member: name=e2 site=east role=learner")
}

func TestEventLog_GivesMembersTimeToRespond(t *testing.T) {
	s := newEventScript(t, "east/e1")
	s.ev.began = s.now.at.Add(-time.Hour)
	s.silent["e1"] = true // it has just joined, or this node has just been elected
	s.expect(nodestatus.SilentAfter)
	s.silent["e1"] = false
	s.expect(time.Second)
	s.silent["e1"], s.now.at = true, s.now.at.Add(time.Minute) // this process was suspended
	s.expect(nodestatus.SilentAfter)
}

func TestEventLog_LogsPausedLearner(t *testing.T) {
	s := newEventScript(t, "east/e1")
	s.now.members[0].paused = true
	s.expect(time.Minute, "[INFO] replication to a learner is paused: name=e1 site=east")
	s.now.members[0].paused = false
	s.expect(time.Minute, "[INFO] replication to a learner is no longer paused: name=e1 site=east")
}

func TestEventLog_ReportsWorkingWritesOnlyAfterCatchingUp(t *testing.T) {
	s := newEventScript(t)
	s.now.leader = namedLeader{"n2", 2}
	s.now.problem = core.Problem{Kind: core.ProblemNoLeader, Text: "cause"}
	s.expect(time.Minute, "[INFO] following a new leader: leader=n2 term=2", "[ERROR] no leader is reachable; writes to this node fail: because=cause")
	s.now.problem = core.Problem{Kind: core.ProblemCatchingUp}
	s.expect(4 * time.Second)
	s.now.problem = core.Problem{}
	s.expect(time.Minute, "[INFO] a leader is reachable; writes succeed again: leader=n2 after=1m3s")
}

func TestEventLog_ReportsARestoredLinkBeforeCatchingUp(t *testing.T) {
	s := newEventScript(t)
	s.now.leader = namedLeader{"n2", 2}
	s.now.problem = core.Problem{Kind: core.ProblemCutOff, Text: "cause"}
	s.expect(time.Minute, "[INFO] following a new leader: leader=n2 term=2",
		"[WARN] this node is cut off from the home site; writes to it fail, and its reads may be stale: because=cause")
	s.now.problem = core.Problem{Kind: core.ProblemCatchingUp}
	s.expect(4*time.Second, "[INFO] this node is connected to the home site again: leader=n2 after=59s")
	s.now.problem = core.Problem{}
	s.expect(time.Minute)
}
