package http

import (
	"cmp"
	"context"
	"math/rand/v2"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/share"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A token's rate limit rejects requests by their number. Work beyond that of an ordinary request is never
// rejected. It is slowed down to the same rate, and only while another token uses the cluster.

// The costs of work.
const (
	costOfKey         = share.Request / 4
	costOfWrittenByte = share.Request / (2 << 10)
	costOfSentByte    = share.Request / (32 << 10)
	costOfPiece       = share.Request / 8 // of a stream
	costOfLogin       = 4 * share.Request
	// scanPerRequest is the time of scanning or parsing that costs as much as a request. It accounts for the keys
	// that a read visits but does not return.
	scanPerRequest = 100 * time.Microsecond
	// ordinaryCost is the work that a request includes. Such requests are never delayed, so that the heartbeats
	// and locks of a program do not wait behind its imports.
	ordinaryCost = 4 * share.Request
)

const (
	// minCostRate keeps a token with a very low rate limit able to move data. costRatePerCPU applies
	// to a token without a limit.
	minCostRate    = 100
	costRatePerCPU = 4000
	// maxPacing is the longest delay of one write or one piece of a response. The leader delays a
	// forwarded write by at most maxForwardedPacing, because its sender waits only for a few seconds.
	maxPacing          = 8 * time.Second
	maxForwardedPacing = 3 * time.Second
	// maxHoldBack is how long a request that is being slowed down may wait in all for one resource.
	maxHoldBack = time.Minute
)

// costRate returns the ordinary requests per second to which the work of a token is held.
func costRate(t *acl.Token) float64 {
	if t.RateLimit == 0 {
		return float64(costRatePerCPU * runtime.GOMAXPROCS(0))
	}
	return max(t.RateLimit, minCostRate)
}

// costOfWrite returns the cost of c, or 0 if it is ordinary.
func costOfWrite(c command.Command) (cost share.Cost) {
	for op := range command.Ops(c) {
		cost += costOfKey + costOfWrittenByte*share.Cost(len(op.Key)+len(op.Value))
	}
	if s := command.TraitsOf(c).CreatesSession; s != nil {
		cost += costOfWrittenByte * share.Cost(len(s.Name)+len(s.ServiceChecks)+len(strings.Join(s.NodeChecks, "")))
	}
	if cost <= ordinaryCost {
		return 0
	}
	return cost
}

// maxDelayOf returns the limit, or less if c is urgent.
func maxDelayOf(c command.Command, limit time.Duration) time.Duration {
	if own, urgent := share.Urgency(c); urgent {
		return min(own, limit)
	}
	return limit
}

// openAccount charges the request to its token.
func (x *exchange) openAccount(rt *route) error {
	who := x.identity()
	x.user = share.User{Owner: who.ID.Owner().Team(who.Root), Administrator: who.IsAdministrator()}
	x.account = x.s.cfg.Meter.Begin(who.OwnerInfo(), rt.rule == ruleData, x.start)
	x.scans = !rt.fast || x.q.has(paramRecurse) || x.q.has(paramKeys) || x.q.has(paramCount)
	return x.claimConnection()
}

// takeTurn precedes work that may be large but is done in one piece, and so can be paid for only afterwards.
// The turn lasts until the request has paid, or starts to wait for a change.
func (x *exchange) takeTurn() {
	if !x.user.Exempt() && !x.hasTurn && x.identity().RateLimit > 0 && x.account.Contended() {
		x.hasTurn = x.account.TakeTurn(x.r.Context(), maxPacing/2)
	}
}

func (x *exchange) endTurn() {
	if x.hasTurn {
		x.hasTurn = false
		x.account.EndTurn()
	}
}

// owe records work for which the request pays at the next call of payOwed.
func (x *exchange) owe(cost share.Cost) {
	if x.account != nil {
		x.owed.Add(int64(cost))
	}
}

// oweTime is like owe for the work that has been done since the given time.
func (x *exchange) oweTime(since time.Time) {
	x.owe(share.Request * share.Cost(time.Since(since)) / share.Cost(scanPerRequest))
}

// payOwed calls pay, unless the request has been ordinary since it last did. No view may be open.
func (x *exchange) payOwed() (delayed bool) {
	return share.Cost(x.owed.Load()) > ordinaryCost && x.pay(x.r.Context(), share.Cost(x.owed.Swap(0)), maxPacing)
}

// payForPiece pays for a piece of a stream after it has been sent, so that the next one is up to date.
func (x *exchange) payForPiece(size int) {
	x.owe(costOfPiece + costOfSentByte*share.Cost(size))
	x.payOwed()
	x.endTurn()
}

// payForReply pays for a whole response before it is sent, and adds any delay to the staleness that it reports.
func (x *exchange) payForReply(size int64) {
	if x.account == nil {
		return
	}
	defer x.endTurn()
	if !x.paidForWrite.Load() {
		size += max(x.r.ContentLength, 0)
	}
	cost := costOfSentByte * share.Cost(size)
	if cost+share.Cost(x.owed.Load()) <= ordinaryCost {
		return
	}
	x.releaseBody()
	began := time.Now()
	if x.owe(cost); !x.payOwed() {
		return
	}
	const name = "X-Holdfast-Staleness"
	if staleness, err := strconv.ParseUint(x.w.Header().Get(name), 10, 64); err == nil {
		x.w.Header().Set(name, strconv.FormatUint(staleness+milliseconds(time.Since(began))+1, 10))
	}
}

// pay charges work to the request's token, and waits if the token must be slowed down.
func (x *exchange) pay(ctx context.Context, cost share.Cost, timeout time.Duration) (delayed bool) {
	if x.account == nil || cost == 0 {
		return false
	}
	if x.account.Charge(cost); x.user.Exempt() || !x.account.Contended() {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(x.s.stopping, cancel)()
	return x.account.Pace(ctx, cost, costRate(x.identity().Token), timeout)
}

// paceForwarded is like pay on the leader, which knows of more competitors than the forwarding node.
func (s *Server) paceForwarded(ctx context.Context, who *acl.Identity, f *command.Forwarded) (delayed bool) {
	if f.Action != command.ActionWrite || !command.IsData(f.Command) {
		return false
	}
	account, cost := s.cfg.Meter.Forwarded(who.OwnerInfo()), costOfWrite(f.Command)
	return cost > 0 && !who.IsAdministrator() && account.Pace(ctx, cost, costRate(who.Token), maxDelayOf(f.Command, maxForwardedPacing))
}

// proposePaced pays for c, and calls propose until the leader no longer holds the write back.
func (x *exchange) proposePaced(ctx context.Context, c command.Command, propose func() (command.Result, error)) (command.Result, error) {
	if cost := costOfWrite(c); cost > 0 {
		x.paidForWrite.Store(true)
		if x.pay(ctx, cost+share.Cost(x.owed.Swap(0)), maxDelayOf(c, maxPacing)) && ctx.Err() != nil {
			return command.Result{}, ctx.Err()
		}
	}
	for began := (time.Time{}); ; {
		res, err := propose()
		refusal := cmp.Or(err, res.Err)
		if refusal == nil || !command.IsWriteDelayed(refusal) {
			return res, err
		}
		x.account.Delay()
		if began = cmp.Or(began, time.Now()); time.Since(began) > maxHoldBack || x.s.stopping.Err() != nil || !retry.Sleep(ctx, rand.N(rejectionDelay)) {
			return command.Result{}, refusal
		}
	}
}

// admitLogin applies the rate limit of a login's subject. Logins have a bucket of their own, so that a
// program can renew its token while it uses all of its rate.
func (s *Server) admitLogin(ctx context.Context, t *acl.Token) error {
	id := command.ParseUUID(t.Accessor)
	info := cmp.Or(s.cfg.Meter.Describe(id.Owner()), command.OwnerInfo{AccessorID: id, Description: t.Description})
	account := s.cfg.Meter.Begin(info, false, time.Now())
	if t.RateLimit > 0 && s.rates.take(rateKey{t.RateGroup + strings.Join(t.Sites, ""), laneLogins}, t.RateLimit, time.Now()) > 0 {
		account.Reject()
		return command.ErrTooManyRequests.With("the JWT's subject is limited to %g logins per second; reuse its token", t.RateLimit)
	}
	account.Charge(costOfLogin)
	account.Pace(ctx, costOfLogin, costRate(t), maxForwardedPacing)
	return nil
}

// meteredStore charges the work of a handler that checks permissions without the guard.
type meteredStore struct {
	guard.Store
	x *exchange
}

// Propose implements guard.Store.
func (m meteredStore) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	return m.x.proposePaced(ctx, c, func() (command.Result, error) {
		if err := m.x.guard.Identify(); err != nil {
			return command.Result{}, err
		}
		for op := range command.Ops(c) { // the token may have lost a right during the delay
			if op.Verb.Writes() && op.Verb != command.VerbDeleteTree {
				if err := m.x.guard.Need(acl.Write, acl.Key, op.Key); err != nil {
					return command.Result{}, err
				}
			}
		}
		return m.Store.Propose(ctx, c)
	})
}

// Read implements guard.Store.
func (m meteredStore) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	return m.Store.Read(ctx, o, func(v command.View) error {
		defer m.x.oweTime(time.Now())
		return fn(v)
	})
}
