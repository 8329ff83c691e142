package http

import (
	"cmp"
	nethttp "net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
)

// Param identifies a query parameter.
type Param uint8

// The known query parameters. A route sees only the parameters that it declares, and
// request_options.go determines which of the others it rejects. Unknown names are ignored.
const (
	ParamPretty Param = iota
	ParamRecurse
	ParamKeys
	ParamSeparator
	ParamQ
	ParamIn
	ParamMatch
	ParamSession
	ParamRaw
	ParamStale
	ParamConsistent
	ParamMaxStale
	ParamMinIndex
	ParamIndex
	ParamWait
	ParamRev
	ParamFrom
	ParamTo
	ParamLimit
	ParamAfter
	ParamBefore
	ParamReverse
	ParamStream
	ParamInit
	ParamProgress
	ParamCAS
	ParamFlags
	ParamAcquire
	ParamRelease
	ParamStrict
	ParamAwait
	ParamJournaled
	ParamAt
	ParamChange
	ParamID
	ParamAddress
	ParamSite
	ParamConfirm
	ParamForce
	ParamCount
	ParamToken
	ParamAccessor
	ParamPolicy
	ParamRole
	ParamServiceName
	ParamAuthMethod
	ParamAuthor
	ParamFirstRev
	ParamLastRev
	ParamSince
	ParamUntil
	ParamMaxSteps
	ParamTTL
	ParamIgnore
	ParamOmit
	ParamDryRun
	ParamPartial
	ParamHeld
	ParamBehind
	ParamKeep
	ParamIncr
	ParamMin
	ParamMax
	ParamRenew
	numParams
)

// paramNames holds the name of each parameter, as spelled in the OpenAPI description.
var paramNames = [numParams]string{
	ParamPretty:     "pretty",
	ParamRecurse:    "recurse",
	ParamKeys:       "keys",
	ParamSeparator:  "separator",
	ParamQ:          "q",
	ParamIn:         "in",
	ParamMatch:      "match",
	ParamSession:    "session",
	ParamRaw:        "raw",
	ParamStale:      "stale",
	ParamConsistent: "consistent",
	ParamMaxStale:   "max_stale",
	ParamMinIndex:   "min_index",
	ParamIndex:      "index",
	ParamWait:       "wait",
	ParamRev:        "rev",
	ParamFrom:       "from",
	ParamTo:         "to",
	ParamLimit:      "limit",
	ParamAfter:      "after",
	ParamBefore:     "before",
	ParamReverse:    "reverse",
	ParamProgress:   "progress",
	ParamStream:     "stream",
	ParamInit:       "init",
	ParamCAS:        "cas",
	ParamFlags:      "flags",
	ParamAcquire:    "acquire",
	ParamRelease:    "release",
	ParamStrict:     "strict",
	ParamAwait:      "await",
	ParamJournaled:  "journaled",
	ParamAt:         "at",
	ParamChange:     "change",
	ParamID:         "id",
	ParamAddress:    "address",
	ParamSite:       "site",
	ParamConfirm:    "confirm",
	ParamForce:      "force",
	ParamCount:      "count",
	ParamToken:      "token",

	ParamAccessor:    "accessor",
	ParamPolicy:      "policy",
	ParamRole:        "role",
	ParamServiceName: "servicename",
	ParamAuthMethod:  "authmethod",

	ParamAuthor:   "author",
	ParamFirstRev: "first_rev",
	ParamLastRev:  "last_rev",
	ParamSince:    "since",
	ParamUntil:    "until",

	ParamMaxSteps: "max_steps",
	ParamTTL:      "ttl",
	ParamIgnore:   "ignore",
	ParamOmit:     "omit",
	ParamDryRun:   "dry_run",

	ParamPartial: "partial",
	ParamHeld:    "held",
	ParamBehind:  "behind",
	ParamKeep:    "keep",

	ParamIncr:  "incr",
	ParamMin:   "min",
	ParamMax:   "max",
	ParamRenew: "renew",
}

// paramsByName finds a parameter by its name.
var paramsByName = func() map[string]Param {
	m := map[string]Param{"seperator": ParamSeparator, "dry-run": ParamDryRun} // spellings that some clients use
	for p, name := range paramNames {
		m[name] = Param(p)
	}
	return m
}()

// Params is a set of parameters.
type Params uint64

const _ Params = 1 << (numParams - 1) // fails to compile if the set has no room for a new parameter

func ParamSet(ps ...Param) Params {
	var s Params
	for _, p := range ps {
		s |= 1 << p
	}
	return s
}

func (s Params) has(p Param) bool { return s&(1<<p) != 0 }

// Sets that several routes share.
var (
	paramsEverywhere = ParamSet(ParamPretty, ParamToken)
	ParamsOfReads    = ParamSet(ParamStale, ParamConsistent, ParamMaxStale, ParamMinIndex, ParamIndex, ParamWait)
	// paramsOfRange select a part of a listing, and its order.
	paramsOfRange = ParamSet(ParamAfter, ParamBefore, ParamReverse, ParamLimit)
	// paramsOfSwitches are off with a value such as false. Consul's switches, such as stale, are on whatever their value is.
	paramsOfSwitches = ParamSet(ParamCount, ParamReverse, ParamStream, ParamInit, ParamProgress, ParamStrict)
)

// scopeParams select a part of a Consul installation. Only Query.checkScope reads them, so they do not use up any of
// the 64 bits of Params.
var scopeParams = [...]string{"datacenter", "dc", "ns", "partition"}

// Query is a parsed query string. It holds the first value of each parameter that the route
// declares.
type Query struct {
	given  Params
	values [numParams]string
	// undeclared are the parameters that the request has and the route does not declare.
	undeclared Params
	// scope holds the values of scopeParams.
	scope [len(scopeParams)]string
}

func (q *Query) Has(p Param) bool { return q.given.has(p) }

// Among returns the parameters of a set that the request has.
func (q *Query) Among(set Params) Params { return q.given & set }

// Get returns the value of a parameter, or "" if it is absent.
func (q *Query) Get(p Param) string {
	if !q.given.has(p) {
		return ""
	}
	return q.values[p]
}

// parse parses a query string and keeps only the allowed parameters. An invalid escape in an
// allowed parameter is an error, because dropping the parameter could remove the condition of a
// write. For the same reason, a parameter that sets a condition or selects changes may not be
// repeated with a different value.
func (q *Query) parse(method, raw string, allowed Params) error {
	q.given, q.undeclared, q.scope = 0, 0, [len(scopeParams)]string{}
	var off Params
	for raw != "" {
		var pair string
		pair, raw, _ = strings.Cut(raw, "&")
		name, value, _ := strings.Cut(pair, "=")
		name, err := unescape(name)
		if err != nil {
			continue // not a known parameter
		}
		p, known := paramsByName[name]
		if !known {
			if i := slices.Index(scopeParams[:], name); i >= 0 {
				plain, _ := unescape(value) // An invalid escape is kept, and names no scope.
				q.scope[i] = cmp.Or(q.scope[i], plain, value)
			} else if err := checkSpelling(method, name, allowed); err != nil {
				return err
			}
			continue
		}
		if !allowed.has(p) {
			q.undeclared |= ParamSet(p)
			continue
		}
		if q.Has(p) && !paramsAlwaysChecked.has(p) {
			continue
		}
		if value, err = unescape(value); err != nil {
			return BadRequest("Invalid " + name + ": " + err.Error())
		}
		if q.Has(p) && value != q.values[p] {
			return BadRequest("Invalid " + name + ": it is given more than once, with different values").Advise("give it once")
		}
		q.given |= 1 << p
		q.values[p] = value
		// Unlike in Consul, recurse=false does not delete more than was asked.
		isSwitch := paramsOfSwitches.has(p) || (p == ParamRecurse && method == nethttp.MethodDelete)
		if isSwitch && relay.MeansFalse(value) {
			off |= 1 << p
		}
	}
	q.given &^= off
	return nil
}

func unescape(s string) (string, error) {
	if strings.IndexByte(s, '%') < 0 && strings.IndexByte(s, '+') < 0 {
		return s, nil
	}
	return url.QueryUnescape(s)
}

// Number parses an unsigned integer parameter. It returns 0 if the parameter is absent.
func (q *Query) Number(p Param) (uint64, error) {
	if !q.Has(p) {
		return 0, nil
	}
	n, err := strconv.ParseUint(q.values[p], 10, 64)
	if err != nil {
		return 0, BadRequest("Invalid " + paramNames[p] + ": " + strconv.Quote(q.values[p]) + " is not a number from 0 to 2^64-1")
	}
	return n, nil
}

// PositiveNumber is like number but rejects an explicit 0. It is for revisions and limits.
func (q *Query) PositiveNumber(p Param) (uint64, error) {
	n, err := q.Number(p)
	if err == nil && n == 0 && q.Has(p) {
		err = BadRequest("Invalid " + paramNames[p] + ": it must be 1 or more")
	}
	return n, err
}

// maxWait is the upper limit of the wait parameter.
const maxWait = 10 * time.Minute

// Index parses the index parameter, which is the last index that the client has seen. It returns 0
// if the parameter is absent.
func (q *Query) Index() (index uint64, err error) {
	if v := q.Get(ParamIndex); v != "" {
		if index, err = strconv.ParseUint(v, 10, 64); err != nil {
			return 0, BadRequest("Invalid index").Advise("use the X-Consul-Index of an earlier response")
		}
	}
	return index, nil
}

// waiting parses the wait parameter and limits it to maxWait. It returns 0 if the parameter is
// absent or negative. It also validates the index parameter, so that every read checks both.
func (q *Query) waiting() (wait time.Duration, err error) {
	if _, err := q.Index(); err != nil {
		return 0, err
	}
	if v := q.Get(ParamWait); v != "" {
		if wait, err = time.ParseDuration(v); err != nil {
			return 0, BadRequest("Invalid wait time").Advise("give a duration with a unit, such as 30s or 5m")
		}
	}
	return min(max(wait, 0), maxWait), nil
}

// checkScope rejects a request that names another datacenter, or a namespace or partition other than the
// default.
func (q *Query) checkScope(datacenter string, h nethttp.Header) error {
	dc, namespace, partition := cmp.Or(q.scope[0], q.scope[1]), q.scope[2], q.scope[3]
	if dc != "" && dc != datacenter {
		return errNoDatacenter
	}
	for _, s := range [...]struct {
		name, value string
	}{
		{"ns", namespace},
		{"partition", partition},
		{"X-Consul-Namespace", headerValue(h, "X-Consul-Namespace")},
		{"X-Consul-Partition", headerValue(h, "X-Consul-Partition")},
	} {
		if !defaultScope(s.value) {
			return foreignScope(s.name, s.value)
		}
	}
	return nil
}

// defaultScope reports whether name is the default namespace or partition. Holdfast has no others.
func defaultScope(name string) bool { return name == "" || name == "default" }

// CheckScope rejects the Namespace and Partition fields of a request body unless both are the default.
func CheckScope(namespace, partition string) error {
	switch {
	case !defaultScope(namespace):
		return foreignScope("Namespace", namespace)
	case !defaultScope(partition):
		return foreignScope("Partition", partition)
	}
	return nil
}

func foreignScope(parameter, value string) error {
	return BadRequest("Invalid " + parameter + ": " + strconv.Quote(value) + " does not exist here").
		Advise(`omit it or use "default"; use key prefixes to separate data`)
}

// headerValue is Header.Get for a name that is canonical already.
func headerValue(h nethttp.Header, canonical string) string {
	if v := h[canonical]; len(v) > 0 {
		return v[0]
	}
	return ""
}

// ParseTime parses an RFC 3339 parameter. It treats a space as a plus sign that the client did not
// escape.
func (x *Exchange) ParseTime(p Param) (time.Time, error) {
	at, err := time.Parse(time.RFC3339, strings.ReplaceAll(x.Query.Get(p), " ", "+"))
	if err != nil {
		return at, BadRequest("Invalid " + paramNames[p] + ": " + strconv.Quote(x.Query.Get(p)) + " is not a time like 2026-03-01T14:05:00Z")
	}
	return at, nil
}
