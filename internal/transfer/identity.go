package transfer

import "github.com/holdfast-db/holdfast/command"

// Identity says which keys a store is. An address may come to lead to another cluster, and a new token may have another
// root; a job that went on there would overwrite and delete keys that nobody has meant.
type Identity struct{ Cluster, Prefix string }

// Identities are those of a job's source and targets when it was made; empty when they are not known.
type Identities []Identity

// Identify returns the identities of a source and its targets.
func Identify(from Info, to ...Info) (all Identities) {
	for _, info := range append([]Info{from}, to...) {
		all = append(all, Identity{info.Cluster, info.Scope.Prefix})
	}
	return all
}

// check refuses stores that are not the known ones.
func (known Identities) check(from Info, to ...Info) error {
	now, side := Identify(from, to...), "source"
	for i, then := range known {
		switch {
		case now[i].Cluster != then.Cluster:
			return command.ErrInvalidJob.With("the %s is another cluster than when the job was made: %s, not %s", side, now[i].Cluster, then.Cluster)
		case now[i].Prefix != then.Prefix:
			return command.ErrInvalidJob.With("the %s's token has another root than when the job was made: it leads to %q, not %q", side, now[i].Prefix, then.Prefix)
		}
		side = "target"
	}
	return nil
}

// overlaps reports whether two stores have keys in common.
func (i *Info) overlaps(o Info) bool { return i.Cluster == o.Cluster && i.Scope.Overlaps(o.Scope) }
