package remotecopy

import (
	"context"
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
)

// mirrorCoverage describes which keys the mirrors in a store have copied.
type mirrorCoverage struct {
	Info
	// gaps lists the full prefixes under which the mirrors may have left out keys.
	gaps []string
	// narrower is set if the mirrors cover only part of the scope, and the store has no other keys in it.
	narrower bool
	// unfinished is as in MirrorGaps.
	unfinished bool
}

func readMirrorCoverage(ctx context.Context, s *Snapshot, info Info) (mirrorCoverage, error) {
	c := mirrorCoverage{Info: info}
	for _, m := range info.Mirrors {
		if status := m.Status(); status.Incomplete || status.Revision == 0 {
			c.gaps, c.unfinished = append(c.gaps, m.Prefix), true
		}
	}
	origins := info.origins()[1:]
	for _, o := range origins {
		for _, except := range o.Except {
			if gap := o.Under + except; !slices.ContainsFunc(origins, func(other Origin) bool { return other.Under == gap }) {
				c.gaps = append(c.gaps, info.Scope.Prefix+gap)
			}
		}
	}
	if len(info.Mirrors) == 0 || c.mirrorAbove("") >= 0 {
		return c, nil
	}
	from := ""
	for range len(info.Mirrors) + 1 {
		p, err := s.read(ctx, Query{From: from, Limit: 1})
		c.narrower = len(p.Items) == 0
		if err != nil || c.narrower {
			return c, err
		}
		i := c.mirrorAbove(p.Items[0].Key)
		if i < 0 {
			break
		}
		from = boundAfter(info.Mirrors[i].Prefix[len(info.Scope.Prefix):] + string(utf8.MaxRune))
	}
	return c, nil
}

// lacksMirroredKeys reports whether a mirror has yet to copy some keys to the store.
func (i *Info) lacksMirroredKeys() bool {
	return slices.ContainsFunc(i.Mirrors, func(m Owned) bool { return m.Copy.Unfinished })
}

// mirrorAbove returns the index of a mirror whose prefix includes a relative key, or -1.
func (c *mirrorCoverage) mirrorAbove(key string) int {
	return slices.IndexFunc(c.Mirrors, func(m Owned) bool { return strings.HasPrefix(c.Scope.Prefix+key, m.Prefix) })
}

// mayLack reports whether the mirrors may have left out a relative key.
func (c *mirrorCoverage) mayLack(key string) bool {
	inGap := func(gap string) bool { return command.Scope{Prefix: gap}.Contains(c.Scope.Prefix + key) }
	return slices.ContainsFunc(c.gaps, inGap) || (c.narrower && c.mirrorAbove(key) < 0)
}

// isLaterThanMirrors reports whether the target has written an item after the end of the last released mirror between
// the two stores, in either direction.
func (c *mirrorCoverage) isLaterThanMirrors(to *Info, it *Item) bool {
	var found bool
	var last uint64 // the target's revision
	for _, m := range c.Released {
		if m.OwnerCluster == to.Cluster && to.Cluster != "" && m.Contains(c.Scope.Prefix+it.Key) {
			found, last = true, max(last, m.Delivered)
		}
	}
	for _, m := range to.Released {
		if m.Contains(to.Scope.Prefix + it.Key) {
			found, last = true, max(last, m.Until)
		}
	}
	return found && it.Revision > last
}

// wasMirroredFromElsewhere reports whether the target's item is left from a mirror of another cluster than this one.
// A rebuilt cluster has a new ID.
func (c *mirrorCoverage) wasMirroredFromElsewhere(to *Info, it *Item) bool {
	for _, m := range slices.Backward(to.Released) {
		if m.Contains(to.Scope.Prefix + it.Key) {
			clustersKnown := m.OwnerCluster != "" && c.Cluster != ""
			return it.Revision <= m.Until && clustersKnown && c.Cluster != to.Cluster && m.OwnerCluster != c.Cluster
		}
	}
	return false
}

// doubts returns a function that gives the reason for a change that the copy cannot justify at a target, or "".
func (c *mirrorCoverage) doubts(to *Info) func(pair) command.Reason {
	toOwner := slices.ContainsFunc(c.origins()[1:], func(o Origin) bool { return MayBeSameCluster(o.Cluster, to.Cluster) && o.Overlaps(to.Scope) })
	return func(p pair) command.Reason {
		switch {
		case p.from == nil && (c.mayLack(p.key()) || (toOwner && c.mirrorAbove(p.key()) < 0)):
			return command.ReasonWouldDeleteUncovered
		case p.to != nil && toOwner && c.mirrorAbove(p.key()) >= 0:
			return command.ReasonWouldRevertOwner
		case p.from == nil && p.to.Moved:
			return command.ReasonWouldDeleteMoved
		case p.to != nil && c.wasMirroredFromElsewhere(to, p.to):
			return command.ReasonWouldDropForeignCopy
		case p.to != nil && !p.to.Copied && c.isLaterThanMirrors(to, p.to):
			return command.ReasonWouldDropUndelivered
		}
		return ""
	}
}

// MirrorGaps describes the keys of a scope that a store may lack because its mirrors have not copied them.
type MirrorGaps struct {
	// Unfinished is set if a mirror is still copying, or has had keys rejected.
	Unfinished bool
	// OnlyOutside is set if all gaps lie outside the mirrors' prefixes.
	OnlyOutside bool
	// Contains takes a key that is relative to the scope.
	Contains func(key string) bool
}

// FindMirrorGaps returns the gaps of a store, or nil if none is known. If the store is an edge, it relies on unfinished instead.
func FindMirrorGaps(ctx context.Context, store Store, unfinished bool) *MirrorGaps {
	info, err := store.Info(ctx)
	if errors.As(err, new(atEdge)) && unfinished {
		return &MirrorGaps{Unfinished: true, Contains: func(string) bool { return true }}
	}
	if err != nil || len(info.Mirrors) == 0 {
		return nil
	}
	c, err := readMirrorCoverage(ctx, &Snapshot{read: func(ctx context.Context, q Query) (Page, error) {
		s, err := store.Snapshot(ctx, SnapshotOptions{Stale: true}) // Most scopes need no read.
		if err != nil {
			return Page{}, err
		}
		defer s.Close()
		return s.read(ctx, q)
	}}, info)
	if err == nil && !c.narrower && len(c.gaps) == 0 {
		return nil
	}
	return &MirrorGaps{Unfinished: c.unfinished, OnlyOutside: len(c.gaps) == 0, Contains: c.mayLack}
}
