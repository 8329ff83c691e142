package node_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

func (c *cluster) lockPause() (p command.LockPause) {
	c.t.Helper()
	if _, err := c.leader().replica.Read(c.t.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (err error) {
		p, _, err = command.ReadLockPause(v)
		return err
	}); err != nil {
		c.t.Fatal(err)
	}
	return p
}

// endLockPause ends the pause of locks, as an operator does.
func (c *cluster) endLockPause() {
	c.t.Helper()
	p := c.lockPause()
	p.Length, p.Until, p.Keys = 0, 0, nil
	c.propose(&command.SettingPut{Name: command.SettingLockPause, Value: bytesutil.MustJSON(p)})
}

func TestLockPause_CoversAMirrorWithAnInvalidCursor(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, m := newCluster(t, nil), command.Mirror{ID: "m", Prefix: "m/"}
		c.propose(&command.MirrorSet{Mirror: m})
		c.propose(&command.RemoteCopy{Mirror: "m", Cursor: []byte("{")})
		c.propose(&command.MirrorSet{Mirror: m, Release: true})
		if p := c.lockPause(); p.End("m/k") < command.Never {
			t.Errorf("the pause is %+v", p)
		}
	})
}

func TestPromoteSite_KeepsLocksPaused(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.loseHome()
		plan, err := west.n.Load().PromoteSite(t.Context(), "east", "", false)
		if err == nil {
			_, err = west.n.Load().PromoteSite(t.Context(), "east", plan.Confirm, false)
		}
		if err != nil {
			t.Fatal(err)
		}
		east.awaitRestart()
		east.mustPut("a", "1")
		if p := c.lockPause(); p.End("k") < command.Never {
			t.Errorf("the pause is %+v", p)
		}
	})
}

func TestLockPause_IsNeitherEndedNorBypassedByAWithdrawal(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.propose(&command.SessionCreate{Session: command.Session{ID: "s", Behavior: command.BehaviorRelease}})
		c.propose(&command.Lock{Key: "k", Session: "s"})
		p := c.lockPause()
		p.PauseKey("k", "s", command.Never)
		c.propose(&command.SettingPut{Name: command.SettingLockPause, Value: bytesutil.MustJSON(p)})
		if res, _ := c.leader().n.Load().Propose(t.Context(), &command.Withdraw{Key: "k", Session: "s"}); res.OK || len(c.lockPause().Keys) == 0 {
			t.Errorf("the result is %+v, and the pause is %+v", res, c.lockPause())
		}
	})
}
