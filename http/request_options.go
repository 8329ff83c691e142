package http

import (
	nethttp "net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/agnivade/levenshtein"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/pathmatch"
)

// Some request options ask for a guarantee, such as waiting for replication, a condition on a
// write, or a read at a point in time. The server must never silently ignore such an option. Each
// row of routeTable declares the options that it implements, and checkOptions rejects the others
// before the handler runs.
//
// The following three sets list the parameters that are rejected on a route that does not declare
// them. All other parameters are ignored on such a route. The tests list the ignored parameters in
// paramsHarmless, so that every new parameter must be classified.
var (
	// paramsAlwaysChecked are rejected on every route that does not declare them.
	paramsAlwaysChecked = ParamSet(
		ParamCAS, ParamAcquire, ParamRelease, ParamAwait, ParamJournaled, ParamRev, ParamAt, ParamChange, ParamFrom, ParamTo,
		ParamStream, ParamInit, ParamProgress, ParamTTL, ParamIncr, ParamMin, ParamMax, ParamRenew,
	) | paramsOfRange | ParamsOfSelection | paramsUnimplemented
	// paramsCheckedOnReads are rejected only on GET. Consul's clients also send these parameters
	// with writes, where they can be ignored because writes are linearizable and are never blocking
	// queries.
	paramsCheckedOnReads = ParamSet(ParamConsistent, ParamMaxStale, ParamMinIndex, ParamIndex)
	// paramsCheckedOnWrites are rejected on all methods except GET, because ignoring them would
	// change the meaning of the write.
	paramsCheckedOnWrites = ParamSet(ParamFlags, ParamSeparator, ParamStrict)
)

var (
	// ParamsOfSelection choose the changes that an undo reverts.
	ParamsOfSelection = ParamSet(ParamAuthor, ParamFirstRev, ParamLastRev, ParamSince, ParamUntil)
	// ParamsOfWaits make a write wait for sites or journals.
	ParamsOfWaits = ParamSet(ParamAwait, ParamJournaled, ParamWait)
	// ParamsOfConsistency are the parameters of a read that does not block.
	ParamsOfConsistency = ParamsOfReads &^ ParamSet(ParamIndex)
	// paramsUnimplemented are implemented by no route, but users of other systems try them.
	paramsUnimplemented = ParamSet(ParamDryRun)
)

// Request headers that promise something.
const (
	headerIdempotencyKey = "Idempotency-Key"
	headerMinIndex       = "X-Holdfast-Min-Index"
	ifUnmodifiedSince    = "If-Unmodified-Since"
)

// checkOptions rejects a request that has an option which its route would ignore.
func (x *Exchange) checkOptions(rt *route) error {
	if unsupported := x.Query.undeclared & rt.rejected; unsupported != 0 {
		for p := range numParams {
			if unsupported.has(p) && (p != ParamAwait || !onlyAwaitsNone(x.Request.URL)) {
				return unsupportedParam(rt, p)
			}
		}
	}
	h, write := x.Request.Header, rt.method != nethttp.MethodGet
	var name string
	switch {
	case len(h) == 0:
		return nil
	case h[ifUnmodifiedSince] != nil:
		name = ifUnmodifiedSince
	case !rt.conditional && h[ifMatch] != nil:
		name = ifMatch
	case write && !rt.conditional && h[ifNoneMatch] != nil: // on a read, it only allows a shorter response
		name = ifNoneMatch
	case write && !rt.Idempotent && h[headerIdempotencyKey] != nil:
		name = headerIdempotencyKey
	case rt.rejected.has(ParamMinIndex) && headerValue(h, headerMinIndex) != "":
		name = headerMinIndex
	default:
		return nil
	}
	return unsupportedOption(rt, "header", name)
}

// onlyAwaitsNone reports whether await=none is the only await parameter in the URL. That value asks
// the server not to wait, so even a route that does not implement waiting can accept it.
func onlyAwaitsNone(u *url.URL) bool {
	values := u.Query()[paramNames[ParamAwait]]
	return len(values) == 1 && values[0] == "none"
}

func unsupportedParam(rt *route, p Param) error {
	if p == ParamDryRun && rt.Params.has(ParamAuthor) {
		return unsupportedOption(rt, "parameter", paramNames[p]).Advise("GET /v1/undo and POST /v1/restore show the plan and change nothing")
	}
	if p == ParamDryRun && rt.hasDryRun() {
		refusal := unsupportedOption(rt, "parameter", paramNames[p])
		refusal.Hint, refusal.HintInText = "for a dry run, begin the path with "+planPath+" instead of /v1/", true
		return refusal
	}
	return unsupportedOption(rt, "parameter", paramNames[p])
}

func unsupportedOption(rt *route, kind, name string) *Problem {
	path, _ := rt.base()
	return BadRequest("Unsupported " + kind + " " + strconv.Quote(name) + ": " + rt.method + " " + path + " does not implement it").
		Advise("remove it; /v1/openapi.json lists the options of each endpoint")
}

// ReadBarrier waits until this node's state satisfies the consistency that the request asks for, if it asks for any.
func (x *Exchange) readBarrier() error {
	o, err := x.ReadOptions()
	if err == nil && (o.Mode == command.ReadConsistent || o.MaxStale > 0 || o.MinRevision > 0) {
		_, err = x.Store.Read(x.Context(), o, func(command.View) error { return nil })
	}
	return err
}

// AwaitIndex implements blocking queries for a route whose X-Consul-Index is the revision of the
// whole store. It returns at once if the store's revision is above the request's index parameter.
// Otherwise it returns when the watched data t changes or the wait time is over.
func (x *Exchange) AwaitIndex(t command.Target, o command.ReadOptions) error {
	index, err := x.Query.Index()
	if err != nil || index == 0 || x.Query.Has(ParamRev) {
		return err
	}
	_, err = x.block(t, o, func(v command.View) error { index = v.Revision(); return nil }, &index)
	x.known = 0
	return err
}

// ignoredPatterns parses the parameter ignore, which has one pattern on each line.
func (q *Query) ignoredPatterns() (pathmatch.Patterns, error) {
	if q.Get(ParamIgnore) == "" {
		return nil, nil
	}
	patterns := pathmatch.Patterns(strings.Split(q.Get(ParamIgnore), "\n"))
	if len(q.Get(ParamIgnore)) > command.MaxIgnoredPatterns {
		return nil, BadRequest("Invalid ignore: it is longer than " + strconv.Itoa(command.MaxIgnoredPatterns) + " bytes")
	}
	if invalid := patterns.FirstInvalid(); invalid != "" {
		return nil, BadRequest("Invalid ignore: " + strconv.Quote(invalid) + " is not a pattern").Advise("use *, ? and [a-z]")
	}
	return patterns, nil
}

// Boolean parses a boolean parameter. A parameter that is present without a value is true.
func (q *Query) Boolean(p Param) (bool, error) {
	if q.Get(p) == "" {
		return q.Has(p), nil
	}
	b, err := strconv.ParseBool(q.Get(p))
	if err != nil {
		return false, BadRequest("Invalid " + paramNames[p] + ": " + strconv.Quote(q.Get(p)) + " is neither true nor false")
	}
	return b, nil
}

// wordSeparators removes the characters in which first_rev, first-rev and firstRev differ.
var wordSeparators = strings.NewReplacer("_", "", "-", "")

// resembles reports whether a name is right, or right but for a typo. Short names must be equal, because many other words resemble them.
func resembles(name, right string) bool {
	typos := min(len(right)/4, 2)
	if len(right) < 5 {
		typos = 0
	}
	return len(name) <= len(right)+typos && levenshtein.ComputeDistance(name, right) <= typos
}

// otherRangeNames maps the names that other systems use for a range to ours.
var otherRangeNames = map[string]Param{"start": ParamAfter, "end": ParamBefore, "range_end": ParamBefore, "order": ParamReverse, "sort": ParamReverse}

// checkSpelling rejects an unknown parameter if it is another spelling of an option that must not be
// ignored. Otherwise a write with CAS would be unconditional, and a read with max-stale could be of any age.
func checkSpelling(method, name string, allowed Params) error {
	if p, ok := otherRangeNames[name]; ok && allowed&paramsOfRange == paramsOfRange {
		return BadRequest("Invalid parameter " + name + ": a listing takes after, before, reverse and limit").Advise("use " + paramNames[p])
	}
	if name == "rate" { // It belongs in paramsUnimplemented, but Params has no bit left for it.
		return BadRequest(`Unsupported parameter "rate": no endpoint implements it`).Advise("remove it")
	}
	options, letters := allowed&(paramsAlwaysChecked|paramsCheckedOnReads|paramsCheckedOnWrites), strings.ToLower(wordSeparators.Replace(name))
	if method != nethttp.MethodGet && method != nethttp.MethodHead {
		options |= ParamSet(ParamDryRun)
	}
	for p, right := range paramNames {
		switch {
		case !options.has(Param(p)) || !resembles(letters, wordSeparators.Replace(right)):
		case strings.EqualFold(name, right):
			return BadRequest("Invalid parameter " + name + ": names of parameters are case-sensitive").Advise("write " + right)
		default:
			return BadRequest("Invalid parameter " + name + ": it is misspelled").Advise("write " + right)
		}
	}
	return nil
}
