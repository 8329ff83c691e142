package agent

import "time"

// edgeReconnectTime is how long an edge may take to connect again after its upstream has restarted.
const edgeReconnectTime = 2 * time.Minute

// plainEdgeWait delays the automatic requirement of TLS while edges connect without it.
type plainEdgeWait struct {
	until  time.Time // the end of the wait for unreachable edges
	logged bool
}

// isOver reports whether the leader may require TLS. An edge that stays unreachable must not keep the
// cluster open, so it is only logged.
func (w *plainEdgeWait) isOver(r *nodeRun) bool {
	all, err := r.node.Edges(r.ctx, "*")
	if err != nil {
		return false
	}
	var connected, unreachable []string
	for _, e := range all.Edges {
		if !e.TLS && e.Connected() {
			connected = append(connected, e.Name)
		} else if !e.TLS {
			unreachable = append(unreachable, e.Name)
		}
	}
	if connected != nil || w.until.IsZero() {
		w.until = time.Now().Add(edgeReconnectTime)
	}
	switch {
	case connected != nil && !w.logged:
		w.logged = true
		r.log.Warn("TLS is not required yet, because edges still connect without it", "edges", connected,
			"remedy", "restart them with --tls, or cut them off with holdfast operator tls required")
	case unreachable != nil && time.Now().After(w.until):
		r.log.Warn("requiring TLS, which cuts off the unreachable edges if they do not use it", "edges", unreachable)
		return true
	}
	return connected == nil && unreachable == nil
}
