package http

import (
	"cmp"
	nethttp "net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// param identifies a query parameter.
type param uint8

// The known query parameters. A route sees only the parameters that it declares, and
// request_options.go determines which of the others it rejects. Unknown names are ignored.
const (
	paramDatacenter param = iota
	paramDC
	paramNamespace
	paramPartition
	paramPretty
	paramRecurse
	paramKeys
	paramSeparator
	paramQ
	paramIn
	paramMatch
	paramSession
	paramRaw
	paramStale
	paramConsistent
	paramMaxStale
	paramMinIndex
	paramIndex
	paramWait
	paramRev
	paramFrom
	paramTo
	paramLimit
	paramAfter
	paramStream
	paramInit
	paramCAS
	paramFlags
	paramAcquire
	paramRelease
	paramStrict
	paramAwait
	paramJournaled
	paramAt
	paramChange
	paramID
	paramAddress
	paramSite
	paramConfirm
	paramForce
	paramCount
	paramToken
	paramAccessor
	paramPolicy
	paramRole
	paramServiceName
	paramAuthMethod
	paramAuthor
	paramFirstRev
	paramLastRev
	paramSince
	paramUntil
	paramMaxSteps
	paramTTL
	paramRate
	paramDryRun
	paramPartial
	paramHeld
	paramBehind
	paramKeep
	paramIncr
	paramMin
	paramMax
	paramRenew
	numParams
)

// paramNames holds the name of each parameter, as spelled in the OpenAPI description.
var paramNames = [numParams]string{
	paramDatacenter: "datacenter",
	paramDC:         "dc",
	paramNamespace:  "ns",
	paramPartition:  "partition",
	paramPretty:     "pretty",
	paramRecurse:    "recurse",
	paramKeys:       "keys",
	paramSeparator:  "separator",
	paramQ:          "q",
	paramIn:         "in",
	paramMatch:      "match",
	paramSession:    "session",
	paramRaw:        "raw",
	paramStale:      "stale",
	paramConsistent: "consistent",
	paramMaxStale:   "max_stale",
	paramMinIndex:   "min_index",
	paramIndex:      "index",
	paramWait:       "wait",
	paramRev:        "rev",
	paramFrom:       "from",
	paramTo:         "to",
	paramLimit:      "limit",
	paramAfter:      "after",
	paramStream:     "stream",
	paramInit:       "init",
	paramCAS:        "cas",
	paramFlags:      "flags",
	paramAcquire:    "acquire",
	paramRelease:    "release",
	paramStrict:     "strict",
	paramAwait:      "await",
	paramJournaled:  "journaled",
	paramAt:         "at",
	paramChange:     "change",
	paramID:         "id",
	paramAddress:    "address",
	paramSite:       "site",
	paramConfirm:    "confirm",
	paramForce:      "force",
	paramCount:      "count",
	paramToken:      "token",

	paramAccessor:    "accessor",
	paramPolicy:      "policy",
	paramRole:        "role",
	paramServiceName: "servicename",
	paramAuthMethod:  "authmethod",

	paramAuthor:   "author",
	paramFirstRev: "first_rev",
	paramLastRev:  "last_rev",
	paramSince:    "since",
	paramUntil:    "until",

	paramMaxSteps: "max_steps",
	paramTTL:      "ttl",
	paramRate:     "rate",
	paramDryRun:   "dry_run",

	paramPartial: "partial",
	paramHeld:    "held",
	paramBehind:  "behind",
	paramKeep:    "keep",

	paramIncr:  "incr",
	paramMin:   "min",
	paramMax:   "max",
	paramRenew: "renew",
}

// paramsByName finds a parameter by its name.
var paramsByName = func() map[string]param {
	m := map[string]param{"seperator": paramSeparator, "dry-run": paramDryRun} // spellings that some clients use
	for p, name := range paramNames {
		m[name] = param(p)
	}
	return m
}()

// params is a set of parameters.
type params uint64

const _ params = 1 << (numParams - 1) // fails to compile if the set has no room for a new parameter

func set(ps ...param) params {
	var s params
	for _, p := range ps {
		s |= 1 << p
	}
	return s
}

func (s params) has(p param) bool { return s&(1<<p) != 0 }

// Sets that several routes share.
var (
	paramsEverywhere = set(paramDatacenter, paramDC, paramNamespace, paramPartition, paramPretty, paramToken)
	paramsOfReads    = set(paramStale, paramConsistent, paramMaxStale, paramMinIndex, paramIndex, paramWait)
)

// query is a parsed query string. It holds the first value of each parameter that the route
// declares.
type query struct {
	given  params
	values [numParams]string
	// undeclared are the parameters that the request has and the route does not declare.
	undeclared params
}

func (q *query) has(p param) bool { return q.given.has(p) }

// get returns the value of a parameter, or "" if it is absent.
func (q *query) get(p param) string {
	if !q.given.has(p) {
		return ""
	}
	return q.values[p]
}

// parse parses a query string and keeps only the allowed parameters. An invalid escape in an
// allowed parameter is an error, because dropping the parameter could remove the condition of a
// write. For the same reason, a parameter that sets a condition or selects changes may not be
// repeated with a different value.
func (q *query) parse(method, raw string, allowed params) error {
	q.given, q.undeclared = 0, 0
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
			if err := checkSpelling(method, name, allowed); err != nil {
				return err
			}
			continue
		}
		if !allowed.has(p) {
			q.undeclared |= set(p)
			continue
		}
		if q.has(p) && !paramsAlwaysChecked.has(p) {
			continue
		}
		if value, err = unescape(value); err != nil {
			return badRequest("Invalid " + name + ": " + err.Error())
		}
		if q.has(p) && value != q.values[p] {
			return badRequest("Invalid " + name + ": it is given more than once, with different values").advise("give it once")
		}
		q.given |= 1 << p
		q.values[p] = value
	}
	// As in Consul, recurse counts whatever its value is, except where that would delete more than was asked.
	if method == nethttp.MethodDelete && meansFalse(q.get(paramRecurse)) {
		q.given &^= set(paramRecurse)
	}
	return nil
}

func meansFalse(value string) bool {
	switch strings.ToLower(value) {
	case "false", "f", "0", "no", "off":
		return true
	}
	return false
}

func unescape(s string) (string, error) {
	if strings.IndexByte(s, '%') < 0 && strings.IndexByte(s, '+') < 0 {
		return s, nil
	}
	return url.QueryUnescape(s)
}

// number parses an unsigned integer parameter. It returns 0 if the parameter is absent.
func (q *query) number(p param) (uint64, error) {
	if !q.has(p) {
		return 0, nil
	}
	n, err := strconv.ParseUint(q.values[p], 10, 64)
	if err != nil {
		return 0, badRequest("Invalid " + paramNames[p] + ": " + strconv.Quote(q.values[p]) + " is not a number from 0 to 2^64-1")
	}
	return n, nil
}

// positiveNumber is like number but rejects an explicit 0. It is for revisions and limits.
func (q *query) positiveNumber(p param) (uint64, error) {
	n, err := q.number(p)
	if err == nil && n == 0 && q.has(p) {
		err = badRequest("Invalid " + paramNames[p] + ": it must be 1 or more")
	}
	return n, err
}

// maxWait is the upper limit of the wait parameter.
const maxWait = 10 * time.Minute

// index parses the index parameter, which is the last index that the client has seen. It returns 0
// if the parameter is absent.
func (q *query) index() (index uint64, err error) {
	if v := q.get(paramIndex); v != "" {
		if index, err = strconv.ParseUint(v, 10, 64); err != nil {
			return 0, badRequest("Invalid index").advise("use the X-Consul-Index of an earlier response")
		}
	}
	return index, nil
}

// waiting parses the wait parameter and limits it to maxWait. It returns 0 if the parameter is
// absent or negative. It also validates the index parameter, so that every read checks both.
func (q *query) waiting() (wait time.Duration, err error) {
	if _, err := q.index(); err != nil {
		return 0, err
	}
	if v := q.get(paramWait); v != "" {
		if wait, err = time.ParseDuration(v); err != nil {
			return 0, badRequest("Invalid wait time").advise("give a duration with a unit, such as 30s or 5m")
		}
	}
	return min(max(wait, 0), maxWait), nil
}

// scope rejects a request that names another datacenter, or a namespace or partition other than the
// default.
func (q *query) scope(datacenter string, h nethttp.Header) error {
	dc := cmp.Or(q.get(paramDatacenter), q.get(paramDC))
	if dc != "" && dc != datacenter {
		return errNoDatacenter
	}
	for _, s := range [...]struct {
		name, value string
	}{
		{"ns", q.get(paramNamespace)},
		{"partition", q.get(paramPartition)},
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

// checkScope rejects the Namespace and Partition fields of a request body unless both are the default.
func checkScope(namespace, partition string) error {
	switch {
	case !defaultScope(namespace):
		return foreignScope("Namespace", namespace)
	case !defaultScope(partition):
		return foreignScope("Partition", partition)
	}
	return nil
}

func foreignScope(parameter, value string) error {
	return badRequest("Invalid " + parameter + ": " + strconv.Quote(value) + " does not exist here").
		advise(`omit it or use "default"; use key prefixes to separate data`)
}

// headerValue is Header.Get for a name that is canonical already.
func headerValue(h nethttp.Header, canonical string) string {
	if v := h[canonical]; len(v) > 0 {
		return v[0]
	}
	return ""
}
