package core

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Fleet is what a node needs of the feature that registers and feeds edges.
type Fleet interface {
	// LockName keeps edges from taking a name, until unlock is called.
	LockName(ctx context.Context, name string) (unlock func(), err error)
	// AdmitMember returns an error if a new member may not join. The caller holds the lock of its name.
	AdmitMember(m command.Member, hasData bool) error
	// Registered returns the records of the edges whose site matches a name or a pattern.
	Registered(sites string) ([]StoredEdge, error)
	// AreConnected reports whether each of the edges is connected to the cluster.
	AreConnected(ctx context.Context, edges []StoredEdge) bool
	// Selected implements node.Node.Edges.
	Selected(ctx context.Context, selector string) (command.Edges, error)
	// FeedsEdges reports whether an edge is connected to this node, or has followed it since it started.
	FeedsEdges() bool
}

// noFleet is the Fleet of a cluster without edges.
type noFleet struct{}

func (noFleet) LockName(context.Context, string) (func(), error)        { return func() {}, nil }
func (noFleet) AdmitMember(command.Member, bool) error                  { return nil }
func (noFleet) Registered(string) ([]StoredEdge, error)                 { return nil, nil }
func (noFleet) AreConnected(context.Context, []StoredEdge) bool         { return true }
func (noFleet) Selected(context.Context, string) (command.Edges, error) { return command.Edges{}, nil }
func (noFleet) FeedsEdges() bool                                        { return false }

// StoredEdge is the record of an edge, with the revision of its setting. The revision is 0 if no
// edge ever had the name.
type StoredEdge struct {
	command.EdgeRecord
	Revision uint64
}

// ReadStoredEdges returns the edges in v that have not been removed, ordered by name.
func ReadStoredEdges(v command.View) (all []StoredEdge, err error) {
	var invalid error
	err = v.Settings(command.SettingsOfEdges, "", func(s command.Setting) bool {
		edge := StoredEdge{Revision: s.ModifyRevision}
		if err := json.Unmarshal(s.Value, &edge.EdgeRecord); err != nil {
			invalid = fmt.Errorf("decode setting %s: %w", s.Name, err)
		} else if edge.ID != "" {
			all = append(all, edge)
		}
		return invalid == nil
	})
	return all, cmp.Or(err, invalid)
}

// ReplaceWith returns the change that stores r, unless the record has changed since s was read.
func (s StoredEdge) ReplaceWith(r command.EdgeRecord) command.SettingChange {
	return command.SettingChange{Name: command.SettingsOfEdges + r.Name, Value: bytesutil.MustJSON(r), CAS: true, Index: s.Revision}
}

// Removal returns the change that removes the edge and the hosts that it has replaced. The record stays,
// so that none of them can register again and a restore cannot bring them back.
func (s StoredEdge) Removal() command.SettingChange {
	r := s.EdgeRecord
	r.ID, r.Replaced, r.Barred = "", nil, slices.Concat(r.Barred, r.Replaced, []string{r.ID})
	return s.ReplaceWith(r)
}

// randomPattern matches the part of a node's ID that follows its name and a hyphen.
var randomPattern = regexp.MustCompile(`^[A-Za-z0-9]{1,64}$`)

// IsNodeID reports whether id consists of a valid name, a hyphen and a random part.
func IsNodeID(id string) bool {
	i := strings.LastIndexByte(id, '-')
	return i > 0 && siterules.NamePattern.MatchString(id[:i]) && randomPattern.MatchString(id[i+1:])
}
