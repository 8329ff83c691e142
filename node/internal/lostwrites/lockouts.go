package lostwrites

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/node/internal/core"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/node/internal/membership"
)

// witnessedLockout returns the version that w has of r, if r is a lockout.
func witnessedLockout(w command.Witness, r command.LostRecord) command.Lockout {
	var l command.Lockout
	if !strings.HasPrefix(r.Setting, command.SettingsOfLockouts) || json.Unmarshal(w.Records.Values[r.Setting], &l) != nil {
		return command.Lockout{}
	}
	return l
}

// noteRemoved adds the nodes of the lost lockouts to list.Removed, and reports whether any was new.
func noteRemoved(list *command.LostSecurity, w command.Witness, lost []command.LostRecord) (noted bool) {
	if list.Removed == nil {
		list.Removed = map[string][]string{}
	}
	if list.RemovedAt == nil {
		list.RemovedAt = map[string]time.Time{}
	}
	room := lossreport.RecordsPerReport
	for _, ids := range list.Removed {
		room -= len(ids)
	}
	for _, r := range lost {
		l := witnessedLockout(w, r)
		for _, id := range l.Removed {
			if ids := list.Removed[r.Setting]; room > 0 && core.IsNodeID(id) && !slices.Contains(ids, id) {
				list.Removed[r.Setting], room, noted = append(ids, id), room-1, true
				list.RemovedAt[id] = l.Time
			}
		}
	}
	return noted
}

// lostLockouts returns requests to lock out the remote nodes that the lost lockouts of a trusted witness had
// removed. A node's ID is never reused, so they remove no replacement, and are made only once.
func (rb *Detector) lostLockouts(v command.View, w command.Witness, lost []command.LostRecord) (requests []membership.AdmissionChange, err error) {
	removed := map[string]*command.Lockout{}
	for _, r := range lost {
		l := witnessedLockout(w, r)
		for _, id := range l.Removed {
			removed[id] = &l
		}
	}
	if !w.Trusted || len(removed) == 0 {
		return nil, nil
	}
	members, err := v.Members()
	edges, edgesErr := core.ReadStoredEdges(v)
	add := func(site, id string) {
		if removed[id] != nil && site != v.Cluster().HomeSite {
			requests = append(requests, membership.AdmissionChange{LockOut: &command.LockoutRequest{Site: site, Node: id, Force: true}, Lost: removed[id]})
		}
	}
	for _, m := range membership.WithEdges(members, edges) {
		add(m.Site, m.ID)
	}
	for _, e := range edges {
		for _, id := range e.Replaced {
			if rb.Cfg.OwnCA { // otherwise the lockout has a gap, which an operator must see
				add(e.Site, id)
			}
		}
	}
	return requests, cmp.Or(err, edgesErr)
}
