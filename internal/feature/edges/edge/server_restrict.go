package edge

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/subset"
)

func aclSettingIn(c *subset.Catalog) (s command.ACLSetting) {
	e, _ := c.Get(subset.EntryOfSetting + command.SettingACLMode)
	_ = json.Unmarshal(e.Value, &s) // a cluster without tokens has no mode
	return s
}

// restrictionsIn returns the restrictions that an edge with the catalog c enforces.
func restrictionsIn(c *subset.Catalog) command.Restrictions {
	setting := aclSettingIn(c)
	r := command.Restrictions{Mode: setting.Mode}
	c.Scan(subset.EntryOfSetting+command.SettingsOfKeptModes, "", func(e subset.Entry) bool {
		r.Mode = r.Mode.AtLeast(setting.Kept(e.Value))
		return true
	})
	if _, known := c.Get(subset.EntrySubset); known && !c.Subset().Covers("") {
		r.Limited, r.Keys = true, c.Subset()
	}
	return r
}

// requiresACLs reports whether an operator has turned ACLs on. A cluster that was merely upgraded keeps
// feeding the edges that ignore them. So does one that was bootstrapped in the mode allow, to avoid an outage.
func (o *offer) requiresACLs() bool {
	s := aclSettingIn(o.catalog)
	return s.ChosenAt > 0 && s.Mode.Enforces() || s.SinceBootstrap && s.Mode == command.ACLDeny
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
	if !p.Reconciles && len(p.Held) > 0 && !p.Held.Covers("") { // an older edge reports only the prefixes that it holds
		p.Restrictions = command.Restrictions{Limited: true, Keys: p.Held}
	}
	at := max(p.Head.Revision, p.Head.CatalogRevision)
	if !planned.loses(at, o.catalog) || !p.Restrictions.Mode.Enforces() && !p.Restrictions.Limited {
		return planned, nil
	}
	if p.Restrictions.StricterMode(restrictionsIn(o.catalog).Mode) || p.Restrictions.Withholds(o.catalog.Subset()) {
		w := command.Witness{Epoch: p.Head.Epoch, Revision: at, Restrictions: p.Restrictions}
		if _, err = ss.source.query(ctx, ss.peer.Site, query{queryWitness, string(bytesutil.MustJSON(w))}); err == nil {
			_, err = ss.readConsistently(ctx)
		}
		if err != nil {
			return plan{}, fmt.Errorf("the cluster has lost restrictions that this edge has, and %s cannot tell the leader: %v", ss.name, err)
		}
	}
	// Even without a report, the first plan may predate that of a sibling.
	return ss.plan(ctx, p, planned.Target != nil)
}

// loses reports whether the cluster, whose catalog is c, has lost the edge's revision at.
func (p plan) loses(at uint64, c *subset.Catalog) bool {
	return p.Lost || p.LostAfter > 0 || skips(c, at)
}

// skips reports whether the catalog records a jump over the revision at, even one that the keys have not made yet.
func skips(c *subset.Catalog, at uint64) bool {
	return slices.ContainsFunc(c.Cluster().Forks, func(f command.Fork) bool { return f.Revision < at && at < f.Begins })
}
