package remotecopy

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// ConsulAt is followed by an address in the Info.Cluster of Consul, which reveals no cluster ID.
const ConsulAt = "consul at "

// MayBeSameCluster reports whether two values of Info.Cluster may identify one cluster.
func MayBeSameCluster(a, b string) bool {
	return a == b || (strings.HasPrefix(a, ConsulAt) && strings.HasPrefix(b, ConsulAt))
}

// Identity identifies the keys of a store by cluster ID and full prefix. A job checks it because an
// address may later lead to another cluster, and a new token may have another root prefix. If the
// job continued in that case, it would overwrite and delete the wrong keys.
type Identity struct{ Cluster, Prefix string }

// Identities holds the identities that a job's source and targets had when the job was created, in
// that order. It is empty if they are unknown.
type Identities []Identity

// Identify returns the identities of a source and its targets.
func Identify(from Info, to ...Info) (all Identities) {
	for _, info := range append([]Info{from}, to...) {
		all = append(all, Identity{info.Cluster, info.Scope.Prefix})
	}
	return all
}

// ACLModes returns the ACL modes of a source and its targets. A target in another cluster counts as
// command.ACLAllow if it may make protected keys public.
func ACLModes(from Info, to ...Info) (modes []command.ACLMode) {
	for _, info := range append([]Info{from}, to...) {
		if info.SomePublic && !from.AllPublic && info.Cluster != from.Cluster {
			info.ACLMode = command.ACLAllow
		}
		modes = append(modes, info.ACLMode)
	}
	return modes
}

// check returns an error if the stores differ from the known identities.
func (known Identities) check(from Info, to ...Info) error {
	now, side := Identify(from, to...), "source"
	for i, then := range known {
		switch {
		case now[i].Cluster != then.Cluster:
			return command.ErrInvalidJob.With("the %s is not the cluster that the job was created for: it is %s, expected %s",
				side, now[i].Cluster, then.Cluster)
		case now[i].Prefix != then.Prefix:
			return command.ErrInvalidJob.With("the root of the %s's token has changed since the job was created: the prefix now resolves to %q, expected %q",
				side, now[i].Prefix, then.Prefix)
		}
		side = "target"
	}
	return nil
}

// overlaps reports whether two stores have keys in common.
func (i *Info) overlaps(o Info) bool { return i.Cluster == o.Cluster && i.Scope.Overlaps(o.Scope) }

// Clusters returns the value of command.Job.Clusters.
func (all Identities) Clusters() (clusters []string) {
	for _, id := range all {
		clusters = append(clusters, id.Cluster)
	}
	return clusters
}
