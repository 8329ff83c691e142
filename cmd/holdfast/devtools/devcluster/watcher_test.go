package devcluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestWatcher_ReportsEvents(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	see := func(mode, status string) observation {
		return observation{status: command.ReplicaStatus{Running: true, Mode: mode, Status: status}}
	}
	silent := observation{err: fmt.Errorf("timeout")}
	type look struct {
		node string
		observation
	}
	many := func(n int, l look) (ls []look) {
		for range n {
			ls = append(ls, l)
		}
		return ls
	}
	caughtUp := look{"e1", see("learner", "level")}
	cut := look{"e1", see("learner", "cut-off")}
	back := look{"e1", see("learner", "catching-up")}
	leads := func(n string) look { return look{n, see("leader", "level")} }
	follows := func(n string) look { return look{n, see("voter", "level")} }
	edge := func(status string, path ...string) look {
		l := look{"s1b", see("edge", status)}
		l.status.Edge = &command.EdgeState{Path: path}
		return l
	}
	caught := caughtUp
	caught.status.LastCatchUp = command.CatchUp{Kind: command.CatchUpLog, Records: 2, Bytes: 2048}
	for name, c := range map[string]struct {
		looks []look
		want  []string
	}{
		"nothing new":         {many(5, caughtUp), nil},
		"first leader":        {[]look{follows("n2"), leads("n1"), leads("n1")}, []string{"n1 is the leader"}},
		"failover":            {[]look{leads("n1"), follows("n1"), follows("n2"), leads("n2")}, []string{"n1 is the leader", "n2 is the leader, 200ms after n1 was lost"}},
		"new before old":      {[]look{leads("n1"), leads("n2"), leads("n1"), follows("n1")}, []string{"n1 is the leader", "n2 is the leader, taking over from n1"}},
		"cut and back":        {[]look{caughtUp, cut, cut, back, caught}, []string{"e1 (east) is cut off, and keeps serving reads from its replica", "e1 (east) has reconnected, and is catching up", "e1 (east) is in sync again, by log: 2 records, 2.0 KiB"}},
		"a relay changes":     {[]look{edge("level", "s1a", "n2"), edge("level", "s1a", "n3"), edge("catching-up"), edge("level", "n2")}, []string{"s1b (shop-1) follows s1a", "s1b (shop-1) follows n2"}},
		"an edge is cut off":  {[]look{edge("level", "n2"), edge("cut-off"), edge("level", "n2")}, []string{"s1b (shop-1) follows n2", "s1b (shop-1) is cut off, and keeps serving reads from its replica", "s1b (shop-1) follows n2", "s1b (shop-1) is in sync again"}},
		"short silence":       {append([]look{caughtUp}, many(maxFailedPolls-1, look{"e1", silent})...), nil},
		"silence":             {append(append([]look{caughtUp}, many(maxFailedPolls+2, look{"e1", silent})...), caughtUp), []string{"e1 is not responding: timeout", "e1 is responding again"}},
		"silence at start":    {many(50, look{"e1", silent}), nil},
		"a start while cut":   {append(many(maxCutOffPolls+3, cut), back, back, caughtUp), []string{"e1 (east) started without contact to a leader, and serves reads from its replica", "e1 (east) has reconnected, and is catching up", "e1 (east) is in sync again"}},
		"an ordinary start":   {append(many(maxCutOffPolls-1, cut), back, caughtUp), nil},
		"ordinary catch-up":   {[]look{caughtUp, back, caughtUp}, nil},
		"a voter in election": {[]look{follows("n2"), {"n2", see("voter", "cut-off")}, follows("n2")}, nil},
		"fenced":              {[]look{follows("n2"), {"n2", see("voter", "fenced")}, {"n2", see("voter", "fenced")}}, []string{"n2 is fenced because another site was promoted, and no longer votes or leads"}},
		"failed":              {[]look{follows("n2"), {"n2", see("voter", "failed")}, {"n2", see("voter", "failed")}}, []string{"n2 has failed and no longer votes or leads; see its log for the reason"}},
	} {
		t.Run(name, func(t *testing.T) {
			var news []string
			w := newWatcher(Config{HTTPPort: 1, RaftPort: 10, Edges: 2}.Nodes(), func(format string, args ...any) { news = append(news, fmt.Sprintf(format, args...)) })
			at := now
			for _, l := range c.looks {
				at = at.Add(100 * time.Millisecond)
				w.observe(l.node, l.observation, at)
			}
			if got, want := strings.Join(news, "\n"), strings.Join(c.want, "\n"); got != want {
				t.Errorf("got\n%s\nwant\n%s", got, want)
			}
		})
	}
}
