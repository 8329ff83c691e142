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
var paramsOfUpdates = ParamSet(ParamIncr, ParamMin, ParamMax, ParamRenew)

// parseTTL parses the TTL of a key.
func parseTTL(text string) (time.Duration, error) {
	ttl, err := units.ParseDuration(text)
	if err == nil {
		err = command.CheckTTL(ttl)
	}
	if err != nil {
		return 0, BadRequest("Invalid ttl: " + err.Error()).Advise("give a duration with a unit, such as 60s, or omit the TTL for a key that does not expire")
	}
	return ttl, nil
}

// update serves PUT /v1/kv/KEY with the parameter incr or renew. put holds the rest of the request.
func (x *Exchange) update(put *command.Put) error {
	op, err := x.updateOperation(put)
	if err != nil {
		return err
	}
	c, err := x.idempotent(&command.Txn{Ops: []command.TxnOp{op}})
	if err != nil {
		return err
	}
	res, err := x.Propose(c)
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
		x.SetHeader(headerTTL, command.FormatTTL(rec.TTL))
	}
	if !rec.Expires.IsZero() {
		x.SetHeader(headerExpires, rec.Expires.Format(time.RFC3339Nano))
	}
	x.out = append(x.out[:0], rec.Value...)
	if op.Verb == command.VerbRenew {
		x.out = append(x.out, "true"...)
	}
	return x.replyJSON(nethttp.StatusOK)
}

// updateOperation returns the operation that the parameters of an update ask for.
func (x *Exchange) updateOperation(put *command.Put) (op command.TxnOp, err error) {
	op = command.TxnOp{Verb: command.VerbRenew, Key: put.Key, TTL: put.TTL}
	q := &x.Query
	switch {
	case !q.Has(ParamIncr) && (q.Has(ParamMin) || q.Has(ParamMax)):
		return op, BadRequest("Conflicting flags: min and max only apply to incr")
	case q.Has(ParamIncr) && q.Has(ParamRenew), put.Mode != command.PutAlways, q.Has(ParamFlags):
		return op, BadRequest("Conflicting flags: incr and renew cannot be combined with each other, with flags, or with a condition").
			Advise("use a transaction to combine them")
	case len(put.Value) > 0:
		return op, BadRequest("Unexpected body: incr and renew do not take a value").Advise("give the step in the URL, as in ?incr=5")
	case q.Has(ParamRenew):
		if renew, err := q.Boolean(ParamRenew); err != nil || !renew {
			return op, BadRequest("Invalid renew: it takes no value").Advise("to change the TTL as well, use ?renew&ttl=60s")
		}
		return op, nil
	}
	var numbers [3]*int64
	for i, p := range [...]Param{ParamIncr, ParamMin, ParamMax} {
		if !q.Has(p) {
			continue
		}
		// A plus sign in a query stands for a space.
		n, err := strconv.ParseInt(strings.TrimPrefix(q.Get(p), " "), 10, 64)
		if err != nil {
			return op, BadRequest("Invalid " + paramNames[p] + ": " + strconv.Quote(q.Get(p)) + " is not a whole number from -2^63 to 2^63-1")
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
		return nil, BadRequest("Invalid bounds: the minimum is greater than the maximum")
	}
	return inc, nil
}
