package protocol

import (
	"encoding/json"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// RecordsOutages reports whether all members keep the list of outages.
func RecordsOutages(c edgedb.ClusterInfo) bool {
	return len(c.Members) > 0 && !slices.ContainsFunc(c.Members, func(m command.Member) bool { return m.Level < command.ProtocolFleets })
}

// RecordIn returns the record of an edge in a catalog, or the zero value.
func RecordIn(c *edgedb.Catalog, name string) (r command.EdgeRecord) {
	e, _ := c.Get(edgedb.EntryOfSetting + command.SettingsOfEdges + name)
	_ = json.Unmarshal(e.Value, &r) // an invalid record describes no edge
	return r
}

// EdgesIn returns the records of the edges in a catalog that have not been removed.
func EdgesIn(c *edgedb.Catalog) (records []command.EdgeRecord) {
	c.Scan(edgedb.EntryOfSetting+command.SettingsOfEdges, "", func(e edgedb.Entry) bool {
		if r, err := FromJSON[command.EdgeRecord](e.Value, nil); err == nil && r.ID != "" {
			records = append(records, r)
		}
		return true
	})
	return records
}

// ACLSettingIn returns the ACL setting in a catalog.
func ACLSettingIn(c *edgedb.Catalog) (s command.ACLSetting) {
	e, _ := c.Get(edgedb.EntryOfSetting + command.SettingACLMode)
	_ = json.Unmarshal(e.Value, &s) // a cluster without tokens has no mode
	return s
}

// RestrictionsIn returns the restrictions that an edge with the catalog c enforces.
func RestrictionsIn(c *edgedb.Catalog) command.Restrictions {
	setting := ACLSettingIn(c)
	r := command.Restrictions{Mode: setting.Mode}
	c.Scan(edgedb.EntryOfSetting+command.SettingsOfKeptModes, "", func(e edgedb.Entry) bool {
		r.Mode = r.Mode.AtLeast(setting.Kept(e.Value))
		return true
	})
	if _, known := c.Get(edgedb.EntrySubset); known && !c.Subset().Covers("") {
		r.Limited, r.Keys = true, c.Subset()
	}
	return r
}

// Loses reports whether the cluster, whose catalog is c, has lost the edge's revision at.
func (p Plan) Loses(at uint64, c *edgedb.Catalog) bool {
	return p.Lost || p.LostAfter > 0 || Skips(c, at)
}

// Skips reports whether the catalog records a jump over the revision at, even one that the keys have not made yet.
func Skips(c *edgedb.Catalog, at uint64) bool {
	return HistoryIn(c).Compare(recovery.LastWrite{Revision: at}).Relation == recovery.Lost
}

// HistoryIn returns the forks and outages in a catalog, which suffice to show that a position is recovery.Lost.
func HistoryIn(c *edgedb.Catalog) recovery.History {
	cluster := c.Cluster()
	return recovery.History{Forks: cluster.Forks, Outages: cluster.Outages}
}
