package http

import (
	nethttp "net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// The headers with which a write of one key reports its expiry. The oldest releases ignore the ttl
// parameter, and a client can tell that from the absence of headerTTL.
const (
	headerTTL     = "X-Holdfast-Ttl"
	headerExpires = "X-Holdfast-Expires"
)

// paramsOfUpdates make PUT /v1/kv change a key in place, instead of replacing its value.
var paramsOfUpdates = set(paramIncr, paramMin, paramMax, paramRenew)

// parseTTL parses the TTL of a key.
func parseTTL(text string) (time.Duration, error) {
	ttl, err := units.ParseDuration(text)
	if err == nil {
		err = command.CheckTTL(ttl)
	}
	if err != nil {
		return 0, badRequest("Invalid ttl: " + err.Error()).advise("give a duration with a unit, such as 60s, or omit the TTL for a key that does not expire")
	}
	return ttl, nil
}

// update serves PUT /v1/kv/KEY with the parameter incr or renew. put holds the rest of the request.
func (x *exchange) update(put *command.Put) error {
	op, err := x.updateOperation(put)
	if err != nil {
		return err
	}
	c, err := x.idempotent(&command.Txn{Ops: []command.TxnOp{op}})
	if err != nil {
		return err
	}
	res, err := x.propose(c)
	switch {
	case err != nil:
		return err
	case res.Txn != nil && len(res.Txn.Errors) > 0:
		return res.Txn.Errors[0].Err()
	case res.Txn == nil || len(res.Txn.Records) != 1:
		return command.ErrNotAnswered
	}
	rec := &res.Txn.Records[0]
	if rec.TTL != 0 {
		x.setHeader(headerTTL, command.FormatTTL(rec.TTL))
	}
	if !rec.Expires.IsZero() {
		x.setHeader(headerExpires, rec.Expires.Format(time.RFC3339Nano))
	}
	if x.out = append(x.out[:0], rec.Value...); op.Verb == command.VerbRenew {
		x.out = append(x.out, "true"...)
	}
	return x.replyJSON(nethttp.StatusOK)
}

// updateOperation returns the operation that the parameters of an update ask for.
func (x *exchange) updateOperation(put *command.Put) (op command.TxnOp, err error) {
	op = command.TxnOp{Verb: command.VerbRenew, Key: put.Key, TTL: put.TTL}
	q := &x.q
	switch {
	case !q.has(paramIncr) && (q.has(paramMin) || q.has(paramMax)):
		return op, badRequest("Conflicting flags: min and max only apply to incr")
	case q.has(paramIncr) && q.has(paramRenew), put.Mode != command.PutAlways, q.has(paramFlags):
		return op, badRequest("Conflicting flags: incr and renew cannot be combined with each other, with flags, or with a condition").
			advise("use a transaction to combine them")
	case len(put.Value) > 0:
		return op, badRequest("Unexpected body: incr and renew do not take a value").advise("give the step in the URL, as in ?incr=5")
	case q.has(paramRenew):
		if renew, err := q.boolean(paramRenew); err != nil || !renew {
			return op, badRequest("Invalid renew: it takes no value").advise("to change the TTL as well, use ?renew&ttl=60s")
		}
		return op, nil
	}
	var numbers [3]*int64
	for i, p := range [...]param{paramIncr, paramMin, paramMax} {
		if !q.has(p) {
			continue
		}
		// A plus sign in a query stands for a space.
		n, err := strconv.ParseInt(strings.TrimPrefix(q.get(p), " "), 10, 64)
		if err != nil {
			return op, badRequest("Invalid " + paramNames[p] + ": " + strconv.Quote(q.get(p)) + " is not a whole number from -2^63 to 2^63-1")
		}
		numbers[i] = &n
	}
	op.Verb = command.VerbIncr
	op.Incr, err = newIncrement(numbers[0], numbers[1], numbers[2])
	return op, err
}

// newIncrement validates the arguments of an increment, each of which may be nil. The default step is 1.
func newIncrement(delta, least, most *int64) (*command.Increment, error) {
	if delta == nil {
		delta = new(int64(1))
	}
	inc := command.NewIncrement(*delta, least, most)
	if inc.Min > inc.Max {
		return nil, badRequest("Invalid bounds: the minimum is greater than the maximum")
	}
	return inc, nil
}
