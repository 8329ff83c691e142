// Package relay defines the headers, error texts and parameter rules that nodes and holdfast proxy share, so that the proxy
// responds as a node does.
package relay

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// A forwarded write gets an idempotency key. If the cluster kept all those results for its usual time, a few hundred writes a
// second would fill their store. So the first attempt asks for BriefRetention. A retry asks for the usual time, because the
// first attempt may still be waiting at a frozen node.
const (
	// HeaderRetention is a field of a request. Its value is Brief or Usual. Usual keeps a request off the multiplexed
	// connections, whose header says Brief.
	HeaderRetention = "X-Holdfast-Retention"
	Brief, Usual    = "brief", "usual"
	BriefRetention  = 30 * time.Second
)

// HeaderHintInText marks a JSON error whose plain text would include the hint. The client asks for JSON, because it needs
// the error's code.
const HeaderHintInText = "X-Holdfast-Hint-In-Text"

// WantsJSON reports whether the Accept header names application/json. Such a request gets errors as JSON.
func WantsJSON(h http.Header) bool {
	return slices.ContainsFunc(h["Accept"], func(v string) bool { return strings.Contains(v, "application/json") })
}

// AppendText appends the plain text of an error. result is nil unless a write is committed despite the error.
func AppendText(b []byte, message, hint string, withHint bool, result []byte) []byte {
	b = append(b, message...)
	if withHint {
		b = append(b, " ("+hint+")"...)
	}
	if result != nil {
		b = append(append(b, "; its result is "...), result...)
	}
	return b
}

// MeansFalse reports whether the value of a query parameter turns a switch off.
func MeansFalse(value string) bool {
	switch strings.ToLower(value) {
	case "false", "f", "0", "no", "off":
		return true
	}
	return false
}

// IsOn reports whether a switch is given, and not turned off.
func IsOn(q url.Values, name string) bool { return q.Has(name) && !MeansFalse(q.Get(name)) }
