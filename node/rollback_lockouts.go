package node

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// removedBy returns the IDs of the nodes that r had removed according to w, if r is a lockout.
func removedBy(w command.Witness, r command.LostRecord) []string {
	var l command.Lockout
	if !strings.HasPrefix(r.Setting, command.SettingsOfLockouts) || json.Unmarshal(w.Records.Values[r.Setting], &l) != nil {
		return nil
	}
	return l.Removed
}

// noteRemoved adds the nodes of the lost lockouts to list.Removed, and reports whether any was new.
func noteRemoved(list *command.LostSecurity, w command.Witness, lost []command.LostRecord) (noted bool) {
	if list.Removed == nil {
		list.Removed = map[string][]string{}
	}
	room := command.RecordsPerReport
	for _, ids := range list.Removed {
		room -= len(ids)
	}
	for _, r := range lost {
		for _, id := range removedBy(w, r) {
			if ids := list.Removed[r.Setting]; room > 0 && isNodeID(id) && !slices.Contains(ids, id) {
				list.Removed[r.Setting], room, noted = append(ids, id), room-1, true
			}
		}
	}
	return noted
}

func isNodeID(id string) bool {
	i := strings.LastIndexByte(id, '-')
	return i > 0 && namePattern.MatchString(id[:i]) && randomPattern.MatchString(id[i+1:])
}

// lostLockouts returns requests to lock out the remote nodes that the lost lockouts of a trusted witness had
// removed. A node's ID is never reused, so they remove no replacement, and are made only once.
func (rb *rollbackDetector) lostLockouts(v command.View, w command.Witness, lost []command.LostRecord) (requests []command.LockoutRequest, err error) {
	var removed []string
	for _, r := range lost {
		removed = append(removed, removedBy(w, r)...)
	}
	if !w.Trusted || removed == nil {
		return nil, nil
	}
	members, err := v.Members()
	edges, edgesErr := readStoredEdges(v)
	add := func(site, id string) {
		if slices.Contains(removed, id) && site != v.Cluster().HomeSite {
			requests = append(requests, command.LockoutRequest{Site: site, Node: id, Force: true})
		}
	}
	for _, m := range withEdges(members, edges) {
		add(m.Site, m.ID)
	}
	for _, e := range edges {
		for _, id := range e.Replaced {
			if rb.cfg.OwnCA { // otherwise the lockout has a gap, which an operator must see
				add(e.Site, id)
			}
		}
	}
	return requests, cmp.Or(err, edgesErr)
}

// checkSparesReplacements returns an error if l repeats a lost lockout, but would remove a node that the lost
// one had not. The report may be forged, so it never chooses the node in place of the operator.
func (lo *lockouts) checkSparesReplacements(r command.LockoutRequest, l command.Lockout, targets []command.Member) error {
	v, err := lo.state.View()
	if err != nil {
		return err
	}
	defer v.Close()
	lost, err := command.ReadLostSecurity(v)
	removed := lost.Removed[command.LockoutSetting(l.Name())]
	for _, m := range targets {
		if len(removed) > 0 && !r.Force && r.Node != m.ID && !slices.Contains(removed, m.ID) {
			return command.ErrNoTarget.With("nothing was changed, because %s seems to be a replacement: the lockout that a recovery has lost is reported to have removed only %s. "+
				"Lock out each of those as in 'holdfast operator lockout add --site %s --node %s --force'. If %[1]s is stolen too, lock it out by that ID",
				m.ID, strings.Join(removed, ", "), l.Site, removed[0])
		}
	}
	return err
}
