package http

import (
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// headerSetter is implemented by response writers that can set a header without using a map.
type headerSetter interface{ SetHeader(name, value string) }

// SetHeader sets a response header. name must be in canonical form.
func (x *Exchange) SetHeader(name, value string) {
	if x.setter != nil {
		x.setter.SetHeader(name, value)
		return
	}
	if len(x.headerValues) == 0 {
		// One allocation serves many responses. Each header uses its own element.
		x.headerValues = make([]string, 64)
	}
	x.headerValues[0] = value
	x.Writer.Header()[name], x.headerValues = x.headerValues[:1:1], x.headerValues[1:]
}

// oldestHeader sets the header with the oldest revision in history.
func (x *Exchange) oldestHeader(info *command.ReadInfo) {
	if info.Oldest > 0 {
		x.SetHeader("X-Holdfast-Oldest", strconv.FormatUint(info.Oldest, 10))
	}
}

// historyHeader tells a client that polls how often the node has replaced its history. A stream ends instead.
func (x *Exchange) historyHeader(info *command.ReadInfo) {
	x.SetHeader("X-Holdfast-History", strconv.FormatUint(info.History, 10))
}

// clusterHeader sets the header with the cluster ID. Clients need it because a position in one
// cluster's history is meaningless in another cluster.
func (x *Exchange) clusterHeader(id string) {
	if id != "" {
		x.SetHeader("X-Holdfast-Cluster", id)
	}
}

// ReadHeaders sets the headers that describe the index, source and staleness of a read.
// An index of 0, as for a failed read, omits X-Consul-Index.
func (x *Exchange) ReadHeaders(info *command.ReadInfo, index uint64) {
	x.readHeaders(info, index, false)
}

// readHeaders is like ReadHeaders. With tagged, it also sets and returns the ETag. This is the hot path, so all
// values share one allocation.
func (x *Exchange) readHeaders(info *command.ReadInfo, index uint64, tagged bool) (tag string) {
	var scratch [120]byte
	b := jsonenc.AppendUint(scratch[:0], index)
	endIndex := len(b)
	b = jsonenc.AppendUint(b, milliseconds(info.LastContact))
	endContact := len(b)
	b = jsonenc.AppendUint(b, info.Revision)
	endApplied := len(b)
	if info.StalenessKnown {
		b = appendMilliseconds(b, info.Staleness)
	}
	endStaleness := len(b)
	if tagged {
		b = x.appendEntityTag(b)
	}
	all := string(b)

	if index > 0 {
		x.SetHeader("X-Consul-Index", all[:endIndex])
	}
	x.SetHeader("X-Consul-Knownleader", strconv.FormatBool(info.KnownLeader))
	if info.WrongCluster {
		x.SetHeader("X-Holdfast-Wrong-Cluster", "true")
	}
	x.SetHeader("X-Consul-Lastcontact", all[endIndex:endContact])
	x.SetHeader("X-Holdfast-Applied", all[endContact:endApplied])
	x.SetHeader("X-Holdfast-Node", info.Node)
	x.SetHeader("X-Holdfast-Site", info.Site)
	if info.StalenessKnown {
		x.SetHeader("X-Holdfast-Staleness", all[endApplied:endStaleness])
	} else {
		x.SetHeader("X-Holdfast-Staleness", "unknown")
		if !info.FreshAsOf.IsZero() {
			x.SetHeader("X-Holdfast-Fresh-As-Of", info.FreshAsOf.UTC().Format(time.RFC3339Nano))
		}
	}
	if tagged {
		x.SetHeader("Etag", all[endStaleness:])
	}
	return all[endStaleness:]
}

func milliseconds(d time.Duration) uint64 { return uint64(max(d, 0) / time.Millisecond) }

// appendMilliseconds appends a staleness. That is an upper bound, so it is rounded up.
func appendMilliseconds(b []byte, staleness time.Duration) []byte {
	return jsonenc.AppendUint(b, milliseconds(staleness+time.Millisecond-1))
}

// statusHeaders sets the read headers for a response that is based on the node's status rather than
// on a view.
func (x *Exchange) statusHeaders(st *nodestatus.NodeStatus) {
	x.SetHeader("X-Consul-Knownleader", strconv.FormatBool(st.Leader != "" || st.LeaderID != ""))
	x.SetHeader("X-Consul-Lastcontact", strconv.FormatUint(milliseconds(st.LastContact), 10))
	x.SetHeader("X-Holdfast-Node", st.Name)
	x.SetHeader("X-Holdfast-Site", st.Site)
	x.EdgeHeader()
	x.SetHeader("X-Holdfast-Applied", strconv.FormatUint(st.Revision, 10))
}

// EdgeHeader marks the response of an edge.
func (x *Exchange) EdgeHeader() {
	if x.s.IsEdge() {
		x.SetHeader("X-Holdfast-Edge", "true")
	}
}

// IndexHeader sends an index without the other headers of a read.
func (x *Exchange) IndexHeader(index uint64) {
	x.SetHeader("X-Consul-Index", strconv.FormatUint(max(index, 1), 10))
}

// SetStatusHeaders sets the headers that describe this node's current status.
func (x *Exchange) SetStatusHeaders() {
	st := x.s.Status()
	x.statusHeaders(&st)
}
