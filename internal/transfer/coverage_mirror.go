package transfer

import (
	"context"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
)

// The Details of preview results that rest on a mirror's copy, which may be older or smaller than the original.
const (
	WouldRevertOwner     = "would be overwritten or deleted, although the source is a mirror of the target, and may be partial or out of date"
	WouldDeleteUncovered = "would be deleted, although the source is a mirror that may never have received it"
)

// mirrorCoverage describes which keys the mirrors in a store have copied.
type mirrorCoverage struct {
	Info
	// gaps lists the full prefixes under which the mirrors may have left out keys.
	gaps []string
	// narrower is set if the mirrors cover only part of the scope, and the store has no other keys in it.
	narrower bool
}

func readMirrorCoverage(ctx context.Context, s *Snapshot, info Info) (mirrorCoverage, error) {
	c := mirrorCoverage{Info: info}
	for _, m := range info.Mirrors {
		if status := m.Status(); status.Incomplete || status.Revision == 0 {
			c.gaps = append(c.gaps, m.Prefix)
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
		p, err := s.read(ctx, Query{Range: Range{From: from}, Limit: 1})
		if c.narrower = len(p.Items) == 0; err != nil || c.narrower {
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

// mirrorAbove returns the index of a mirror whose prefix includes a relative key, or -1.
func (c *mirrorCoverage) mirrorAbove(key string) int {
	return slices.IndexFunc(c.Mirrors, func(m Owned) bool { return strings.HasPrefix(c.Scope.Prefix+key, m.Prefix) })
}

// doubts returns a function that gives the Detail for a change that the copy cannot justify at a target, or "".
func (c *mirrorCoverage) doubts(to *Info) func(pair) string {
	toOwner := slices.ContainsFunc(c.origins()[1:], func(o Origin) bool { return MayBeSameCluster(o.Cluster, to.Cluster) && o.Overlaps(to.Scope) })
	return func(p pair) string {
		inGap := func(gap string) bool { return command.Scope{Prefix: gap}.Contains(c.Scope.Prefix + p.key()) }
		switch {
		case p.from == nil && (slices.ContainsFunc(c.gaps, inGap) || (c.narrower || toOwner) && c.mirrorAbove(p.key()) < 0):
			return WouldDeleteUncovered
		case p.to != nil && toOwner && c.mirrorAbove(p.key()) >= 0:
			return WouldRevertOwner
		}
		return ""
	}
}

// IsPartialMirror reports whether a store is known to hold a mirror's copy that covers only part of its scope.
func IsPartialMirror(ctx context.Context, store Store) bool {
	info, err := store.Info(ctx)
	if err != nil || len(info.Mirrors) == 0 {
		return false
	}
	s, err := store.Snapshot(ctx, SnapshotOptions{Stale: true})
	if err != nil {
		return true
	}
	defer s.Close()
	c, err := readMirrorCoverage(ctx, s, info)
	return err != nil || c.narrower || len(c.gaps) > 0
}
