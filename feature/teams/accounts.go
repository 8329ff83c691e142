package teams

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// The costs of work. They appear in reports, and delay nothing.
const (
	costOfKey         = share.Request / 4
	costOfWrittenByte = share.Request / (2 << 10)
	costOfSentByte    = share.Request / (32 << 10)
	costOfPiece       = share.Request / 8 // of a stream
	costOfLogin       = 4 * share.Request
	ordinaryCost      = 4 * share.Request // the work that a request includes
)

func costOfWrite(c command.Command) (cost share.Cost) {
	for op := range command.Ops(c) {
		cost += costOfKey + costOfWrittenByte*share.Cost(len(op.Key)+len(op.Value))
	}
	return cost
}

// accounts implements http.Teams.
type accounts struct {
	meter  *share.Meter
	quotas Quotas
	rates  tokenRates
}

// teamOf returns the team under which share.Priority knows a client.
func teamOf(who *acl.Identity) command.Owner {
	var a command.Author
	who.Sign(&a)
	return cmp.Or(a.Team, who.ID.Owner())
}

func (a *accounts) Open(who *acl.Identity, rule http.Rule, now time.Time) http.Account {
	opened := a.meter.Begin(who.OwnerInfo())
	if rule == http.RuleData {
		a.meter.Priority.Arrive(teamOf(who), now)
	}
	return account{opened}
}

func (a *accounts) GiveWay(ctx context.Context, who *acl.Identity, c command.Command) (paused bool) {
	if (c != nil && !share.IsLarge(c)) || who.IsAdministrator() {
		return false
	}
	length := share.ShortPause
	if who.RateLimit > 0 {
		length = share.LongPause
	}
	if limit, _ := share.Urgency(c); !a.meter.Priority.Wait(ctx, teamOf(who), length, limit) {
		return false
	}
	a.NoteDelay(who)
	return true
}

func (a *accounts) BeginLargeWork(who *acl.Identity) (end func()) {
	return a.meter.Priority.BeginLargeWork(teamOf(who))
}

func (a *accounts) NoteDelay(who *acl.Identity) { a.meter.Delay(who.OwnerInfo()) }

func (a *accounts) HasQuota(prefix string) bool {
	all, _ := a.quotas() // if they cannot be read, an upload still reports what was written
	return slices.ContainsFunc(all, func(q command.Quota) bool {
		return strings.HasPrefix(q.Prefix, prefix) || strings.HasPrefix(prefix, q.Prefix)
	})
}

// account implements http.Account. It holds only a pointer, so that storing it in an interface does not allocate.
type account struct{ *share.Account }

func (a account) ChargeWrite(c command.Command) (large bool) {
	a.chargeUnlessOrdinary(costOfWrite(c))
	return share.IsLarge(c)
}

func (a account) ChargeResponse(size int64) {
	a.chargeUnlessOrdinary(costOfSentByte * share.Cost(size))
}

func (a account) ChargePiece(size int) { a.Charge(costOfPiece + costOfSentByte*share.Cost(size)) }

func (a account) chargeUnlessOrdinary(cost share.Cost) {
	if cost > ordinaryCost {
		a.Charge(cost)
	}
}
