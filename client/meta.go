package client

import (
	"net/http"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

const stalenessUnknown = "unknown"

// parseMeta extracts the metadata from the headers of a response.
func parseMeta(s server, h http.Header) Meta { return parseFields(s, multiplex.FieldsOf(h)).meta }

// parseFields extracts the metadata from header fields, whose names must be in canonical form.
// Missing fields leave zero values.
func parseFields(s server, fields multiplex.Fields) (a responseInfo) {
	m := &a.meta
	m.Address, m.nth = s.address, s.nth
	for name, value := range fields.All() {
		switch name {
		case "Content-Type":
			a.compact = value == compact.ContentType
		case "X-Consul-Index":
			m.Index = number(value)
		case "X-Holdfast-Applied":
			m.Applied = number(value)
		case "X-Holdfast-Touched":
			m.Touched, m.ReportsTouched = number(value), true
		case "X-Holdfast-Oldest":
			m.Oldest = number(value)
		case "X-Holdfast-Next":
			a.next = number(value)
		case "X-Holdfast-Ttl":
			a.hasTTL = true
		case "X-Holdfast-Cluster":
			m.cluster = value
		case "X-Holdfast-Wrong-Cluster":
			m.WrongCluster = value == "true"
		case "X-Holdfast-Rules":
			m.rules = value
		case "X-Holdfast-History":
			m.history, m.statesHistory = number(value), true
		case "X-Holdfast-Node":
			m.Node = value
		case "X-Holdfast-Site":
			m.Site = value
		case "X-Consul-Knownleader":
			m.KnownLeader = value == "true"
		case "X-Consul-Results-Filtered-By-Acls":
			m.Filtered = value == "true"
		case "X-Consul-Lastcontact":
			m.LastContact = time.Duration(number(value)) * time.Millisecond
		case "X-Holdfast-Staleness":
			if value != stalenessUnknown {
				ms, err := strconv.ParseFloat(value, 64)
				m.Staleness, m.StalenessKnown = time.Duration(ms*float64(time.Millisecond)), err == nil
			}
		case "X-Holdfast-Await":
			m.AwaitTimeout, m.Behind, m.Undelivered = value == "timeout", value == "behind", value == "undelivered"
		case "X-Holdfast-Journaled":
			m.Journaled = value
		case "X-Holdfast-Missing-Sites":
			m.MissingSites = value
		case "X-Holdfast-Missing-Count":
			m.MissingCount = int(number(value))
		case "X-Holdfast-Cloned-Edges":
			m.ClonedEdges = value
		case "X-Holdfast-Excluded-Keys":
			m.ExcludedKeys = value
		case "X-Holdfast-Unchecked-Sites":
			m.UncheckedSites = value
		case "X-Holdfast-Empty-Sites":
			m.EmptySites = value
		case "X-Holdfast-Excluded-Sites":
			m.ExcludedSites = value
		case "X-Holdfast-More":
			m.More = true
		case "X-Holdfast-Order":
			m.statesOrder = true
		case "X-Holdfast-Held":
			m.Held = value == "true"
		case heartbeat.HeaderStranded:
			m.stranded = true
		case heartbeat.Header:
			m.noHeartbeats = value == heartbeat.Blocked
		case headerSiteNodes:
			m.siteNodes = value
		case headerRootSite:
			m.rootSite = value
		case "X-Holdfast-Unfinished-Mirror":
			m.UnfinishedMirror = value == "true"
		case "X-Holdfast-Mirrored":
			m.NotMirrored = value == "false"
		case "X-Holdfast-Edge":
			m.Edge = value == "true"
		case "X-Holdfast-Fresh-As-Of":
			m.FreshAsOf, _ = time.Parse(time.RFC3339, value)
		}
	}
	return a
}

// fromNode reports whether the response had headers that only Holdfast nodes send. Every response
// to a data write has them.
func (m Meta) fromNode() bool { return m.Index > 0 || m.Node != "" }

// number parses a decimal number. It returns 0 if text is not a number.
func number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}

// Restricted reports whether the ACL rules for a listing deny a part of its prefix, whether or not there are keys in that
// part. Unlike Filtered, it also holds for a request without a token.
func (m Meta) Restricted() bool { return m.Filtered || m.rules != "" }

// ClusterID returns the ID of the cluster that has responded to a listing or a consistent read of keys.
// It returns "" if the response does not state it.
func (m Meta) ClusterID() string { return m.cluster }
