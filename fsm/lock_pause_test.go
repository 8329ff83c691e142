package fsm

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

func (m *machine) pause(p command.LockPause) {
	m.t.Helper()
	b := m.s.Begin()
	p.Cluster = b.Cluster().ID
	b.Discard()
	m.must(&command.SettingPut{Name: command.SettingLockPause, Value: bytesutil.MustJSON(p)})
}

func TestLockPause_AdmitsNoHolder(t *testing.T) {
	for name, p := range map[string]command.LockPause{
		"timed":       {Length: time.Hour, Until: command.Stamp(time.Hour)},
		"not started": {Length: time.Hour},
		"extended":    {Extension: time.Hour},
		"one prefix":  {Keys: []command.PausedKeys{{Key: []byte("k"), IsPrefix: true, Until: command.Never}}},
	} {
		t.Run(name, func(t *testing.T) {
			m := queued(t, "a", "b", "c")
			m.must(&command.SetSessionDeadlines{})
			m.pause(p)
			m.unlock("a")
			for _, c := range []command.Command{
				&command.Lock{Key: "k1", Session: "c"},
				&command.Put{Mode: command.PutAcquire, Key: "k2", Session: "c"},
				&command.Txn{Ops: []command.TxnOp{{Verb: command.VerbLock, Key: "k3", Session: "c"}}},
			} {
				if m.do(c).OK {
					t.Errorf("%+v has succeeded", c)
				}
			}
			m.pass(time.Minute)
			m.wantHolder("")
			if p.Until > 0 {
				m.pass(time.Hour - m.now)
			} else {
				m.pause(command.LockPause{})
				m.pass(0)
			}
			m.wantHolder("b")
		})
	}
}
