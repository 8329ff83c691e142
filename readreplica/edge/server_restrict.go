package edge

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/subset"
)

func aclSettingIn(c *subset.Catalog) (s command.ACLSetting) {
	e, _ := c.Get(subset.EntryOfSetting + command.SettingACLMode)
	_ = json.Unmarshal(e.Value, &s) // a cluster without tokens has no mode
	return s
}

// requiresACLs reports whether an operator has turned ACLs on. A cluster that was merely upgraded keeps
// feeding the edges that ignore them.
func (o *offer) requiresACLs() bool {
	s := aclSettingIn(o.catalog)
	return s.ChosenAt > 0 && s.Mode.Enforces()
}

// checkEnforces returns an error if the edge would serve protected keys without a token.
func (ss *session) checkEnforces(o *offer) error {
	if ss.ignoresACLs.Load() && o.requiresACLs() {
		return fmt.Errorf("%s gets no keys, because it does not enforce the cluster's ACL mode; upgrade it, or restart it with --acl", ss.peer.Name)
	}
	return nil
}

// restrict replaces a plan that would expose keys at the edge at p.
func (ss *session) restrict(ctx context.Context, p *position, planned plan) (plan, error) {
	o, err := ss.open()
	if err != nil {
		return planned, err
	}
	o.view.Close()
	if !p.Reconciles && planned.Target != nil && o.requiresACLs() && !ss.probed.Swap(true) {
		// An older edge reports command.IgnoresACLs only once it has the catalog.
		return plan{Catalog: planned.Catalog, Later: true}, nil
	}
	return planned, nil
}
