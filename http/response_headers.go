package http

import (
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
)

// headerSetter is a replier that takes fields without a map.
type headerSetter interface{ SetHeader(name, value string) }

// setHeader sets a field of the reply. Its name is in canonical form.
func (x *exchange) setHeader(name, value string) {
	if x.setter != nil {
		x.setter.SetHeader(name, value)
		return
	}
	if len(x.headerValues) == 0 {
		x.headerValues = make([]string, 64) // for many replies, each of which takes its own part
	}
	x.headerValues[0] = value
	x.w.Header()[name], x.headerValues = x.headerValues[:1:1], x.headerValues[1:]
}

// oldestHeader says since which revision history is kept.
func (x *exchange) oldestHeader(info *command.ReadInfo) {
	if info.Oldest > 0 {
		x.setHeader("X-Holdfast-Oldest", strconv.FormatUint(info.Oldest, 10))
	}
}

// clusterHeader names the cluster whose history is read: places in that of another one
// mean nothing in it.
func (x *exchange) clusterHeader(v command.View) {
	if id := v.Cluster().ID; id != "" {
		x.setHeader("X-Holdfast-Cluster", id)
	}
}

// readHeaders says what the answer of a read is worth. All numbers share one string, since this is
// the hot path. Index 0 sends no index: the read failed. tag is the index as an entity tag.
func (x *exchange) readHeaders(info *command.ReadInfo, index uint64) (tag string) {
	var scratch [80]byte
	b := append(scratch[:0], '"')
	b = jsonenc.AppendUint(b, index)
	b = append(b, '"')
	endIndex := len(b)
	b = jsonenc.AppendUint(b, milliseconds(info.LastContact))
	endContact := len(b)
	b = jsonenc.AppendUint(b, info.Revision)
	endApplied := len(b)
	if info.StalenessKnown {
		b = jsonenc.AppendUint(b, milliseconds(info.Staleness+time.Millisecond-1)) // an upper bound: round up
	}
	all := string(b)

	if index > 0 {
		x.setHeader("X-Consul-Index", all[1:endIndex-1])
	}
	x.setHeader("X-Consul-Knownleader", strconv.FormatBool(info.KnownLeader))
	x.setHeader("X-Consul-Lastcontact", all[endIndex:endContact])
	x.setHeader("X-Holdfast-Applied", all[endContact:endApplied])
	x.setHeader("X-Holdfast-Node", info.Node)
	x.setHeader("X-Holdfast-Site", info.Site)
	if info.StalenessKnown {
		x.setHeader("X-Holdfast-Staleness", all[endApplied:])
	} else {
		x.setHeader("X-Holdfast-Staleness", "unknown")
		if !info.FreshAsOf.IsZero() {
			x.setHeader("X-Holdfast-Fresh-As-Of", info.FreshAsOf.UTC().Format(time.RFC3339Nano))
		}
	}
	return all[:endIndex]
}

func milliseconds(d time.Duration) uint64 { return uint64(max(d, 0) / time.Millisecond) }

// statusHeaders are the read headers of an answer made of the node's own
// knowledge rather than of a view.
func (x *exchange) statusHeaders(st *command.NodeStatus) {
	x.setHeader("X-Consul-Knownleader", strconv.FormatBool(st.Leader != "" || st.LeaderID != ""))
	x.setHeader("X-Consul-Lastcontact", strconv.FormatUint(milliseconds(st.LastContact), 10))
	x.setHeader("X-Holdfast-Node", st.Name)
	x.setHeader("X-Holdfast-Site", st.Site)
	x.setHeader("X-Holdfast-Applied", strconv.FormatUint(st.Revision, 10))
}

// indexHeader sends an index without the other headers of a read.
func (x *exchange) indexHeader(index uint64) {
	x.setHeader("X-Consul-Index", strconv.FormatUint(max(index, 1), 10))
}
