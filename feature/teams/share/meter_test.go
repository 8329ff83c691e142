package share

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
)

func ownerInfo(n byte) command.OwnerInfo { return command.OwnerInfo{AccessorID: command.UUID{15: n}} }

func TestMeter_ForgetsIdleOwnersThatHoldNothing(t *testing.T) {
	var m Meter
	s := fair.NewSemaphore(4, 0)
	m.Register("slots", "", s)
	m.Begin(ownerInfo(1))
	m.Begin(ownerInfo(2)).Charge(Request)
	s.TryAcquire(fair.User{Owner: 1}, 1)
	if u := m.Report("n"); len(u.Clients) != 2 || u.Clients[0].OwnerInfo != ownerInfo(2) {
		t.Errorf("got %+v", u)
	}
	for range accountLife + 1 {
		m.Sample(time.Now())
	}
	if u := m.Report("n"); len(m.accounts) != 1 || len(u.Clients) > 0 || u.Resources[0].Owners[0].OwnerInfo != ownerInfo(1) {
		t.Errorf("%d accounts remain: %+v", len(m.accounts), u)
	}
}
