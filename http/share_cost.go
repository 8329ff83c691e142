package http

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Teams accounts for the requests of each token, and slows down those that hold up others. Without it, only the
// bounds in [Server.Resources] apply.
type Teams interface {
	// Open counts a request with a valid token, and returns the account of its owner.
	Open(who *acl.Identity, rule Rule, now time.Time) Account
	// CheckRate rejects a request that exceeds its token's rate limit. route is the fixed prefix of the route's path.
	CheckRate(x *Exchange, route string, now time.Time) error
	// AdmitLogin does the same for a login that would create t.
	AdmitLogin(t *acl.Token) error
	// GiveWay precedes the write c, or a step of a large read if c is nil. After a pause, the caller must
	// repeat its checks of tokens and staleness.
	GiveWay(ctx context.Context, who *acl.Identity, c command.Command) (paused bool)
	// BeginLargeWork marks the start of one step of an expensive request. The step lasts until the caller calls end.
	// A step must not wait for its client.
	BeginLargeWork(who *acl.Identity) (end func())
	// NoteDelay records that the leader has held back a write.
	NoteDelay(who *acl.Identity)
	// HasQuota reports whether a quota covers any key with the prefix.
	HasQuota(prefix string) bool
}

// Account records the work that the requests of one owner cause.
type Account interface {
	// ChargeWrite also reports whether c is large work.
	ChargeWrite(c command.Command) (large bool)
	// ChargeResponse is for a whole response, and ChargePiece for a piece of a stream.
	ChargeResponse(size int64)
	ChargePiece(size int)
	// Reject records a request that has exceeded a limit.
	Reject()
	// DelayedWithin reports whether the owner was slowed down within the last d.
	DelayedWithin(d time.Duration) bool
}

// SetTeams turns accounting on. It must be called before Serve.
func (s *Server) SetTeams(t Teams) { s.teams = t }

// Resources calls add for each bounded resource that this node's clients share.
func (s *Server) Resources(add func(name, unit string, parts ...fair.Holdings)) {
	a := &s.admission
	add("connections", "", &s.openConns)
	add("request-memory", "bytes", a.shared, a.reserved)
	add("response-memory", "bytes", s.responseMemory)
	add("imports", "", a.uploads)
	add("copies", "", s.copies)
}

// openAccount charges the request to its token, and applies the limits on its connections and its rate.
func (x *Exchange) openAccount(rt *route) error {
	who := x.Identity()
	x.user = fair.User{Owner: who.ID.Owner().Team(who.Root), Administrator: who.IsAdministrator()}
	if x.s.teams == nil {
		return x.claimConnection()
	}
	x.account = x.s.teams.Open(who, rt.rule, x.start)
	if err := x.claimConnection(); err != nil {
		return err
	}
	return x.s.teams.CheckRate(x, x.base, x.start)
}

// chargePiece records the cost of a piece of a stream.
func (x *Exchange) chargePiece(size int) {
	if x.account != nil {
		x.account.ChargePiece(size)
	}
}

// AdmitLogin applies the rate limit of a login's subject.
func (s *Server) AdmitLogin(t *acl.Token) error {
	if s.teams == nil {
		return nil
	}
	return s.teams.AdmitLogin(t)
}

// MinTokenRate is the lowest rate limit of a token.
const MinTokenRate = 0.01

// rejectionDelay is the average time for which DelayRejection waits.
const rejectionDelay = 250 * time.Millisecond

// DelayRejection holds back the response to a client that is over a limit. Rejecting a request costs
// almost as much as serving it, so a client that retries at once would otherwise slow down all others.
// The delay is random, so that such clients do not return together.
func (x *Exchange) DelayRejection() {
	x.ReleaseBody()
	retry.Sleep(x.Context(), rejectionDelay/2+rand.N(rejectionDelay))
}
