package http

import (
	"cmp"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/feature/teams/share"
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

// openAccount charges the request to its token.
func (x *Exchange) openAccount(rt *route) error {
	who := x.Identity()
	x.user = fair.User{Owner: who.ID.Owner().Team(who.Root), Administrator: who.IsAdministrator()}
	if x.account = x.s.cfg.Meter.Begin(who.OwnerInfo()); rt.rule == RuleData {
		x.s.cfg.Meter.Priority.Arrive(teamOf(who), x.start)
	}
	return x.claimConnection()
}

// charge records the cost of a write or a whole response, unless it is ordinary.
func (x *Exchange) charge(cost share.Cost) {
	if x.account != nil && cost > ordinaryCost {
		x.account.Charge(cost)
	}
}

// chargePiece records the cost of a piece of a stream.
func (x *Exchange) chargePiece(size int) {
	if x.account != nil {
		x.account.Charge(costOfPiece + costOfSentByte*share.Cost(size))
	}
}

// AdmitLogin applies the rate limit of a login's subject. Logins have a bucket of their own, so that a
// program can renew its token while it uses all of its rate.
func (s *Server) AdmitLogin(t *acl.Token) error {
	id := command.ParseUUID(t.Accessor)
	info := cmp.Or(s.cfg.Meter.Describe(id.Owner()), command.OwnerInfo{AccessorID: id, Description: t.Description})
	account := s.cfg.Meter.Begin(info)
	if t.RateLimit > 0 && s.rates.take(rateKey{t.RateGroup + strings.Join(t.Sites, ""), laneLogins}, t.RateLimit, time.Now()) > 0 {
		account.Reject()
		return command.ErrTooManyRequests.With("the JWT's subject is limited to %g logins per second; reuse its token", t.RateLimit)
	}
	account.Charge(costOfLogin)
	return nil
}
