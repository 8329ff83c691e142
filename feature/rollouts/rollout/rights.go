package rollout

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// An operator who may write all possible targets is authorized before a request reaches the Engine. Any other
// request is limited: the Engine checks its token for each site, and a rollout keeps the rights that it began with.

// TargetRoot returns the prefix that contains the targets of all sites that a rollout may ever have.
func TargetRoot(spec command.RolloutSpec) string {
	root, _, _ := strings.Cut(spec.To, command.SitePlaceholder)
	return root
}

// Access returns a command that needs the access to keys that the Engine does not check. It must never be proposed.
func (q *Request) Access() command.Command {
	var ops []command.TxnOp
	for _, root := range SourceRoots(q.Spec) {
		ops = append(ops, command.TxnOp{Verb: command.VerbGetTree, Key: root})
	}
	if !q.Limited {
		ops = append(ops, command.TxnOp{Verb: command.VerbDeleteTree, Key: TargetRoot(q.Spec)})
	}
	return &command.Txn{Ops: ops}
}

// mayWrite reports whether the token that started r could write a site's target.
func (r *record) mayWrite(site string) bool {
	return r.Writable == nil || r.Writable.Covers(r.prefix(site))
}

// maySupersede reports whether r's rights cover every target that an earlier rollout could ever write.
func (r *record) maySupersede(earlier *record) bool {
	if r.Writable == nil || reflect.DeepEqual(r.Writable, earlier.Writable) {
		return true
	}
	needed := []string{TargetRoot(earlier.RolloutSpec)}
	if earlier.Writable != nil {
		needed = earlier.Writable.Prefixes
	}
	return !slices.ContainsFunc(needed, func(prefix string) bool { return !r.Writable.Covers(prefix) })
}

// limit gives the new rollout r the rights of a limited request. They must cover all sites that it selects now.
func (s *state) limit(r *record, q Request) error {
	if !q.Limited {
		return nil
	}
	sites := s.unwritten(r)
	r.Writable = q.Rights.WritableUnder(TargetRoot(r.RolloutSpec))
	if len(r.Writable.Prefixes) == 0 { // such a token must not learn the names of sites
		return command.ErrForbidden.With("the token may not write the target %q at any site", r.To)
	}
	var denied sample
	for _, site := range slices.DeleteFunc(sites, r.mayWrite) {
		denied.add(r.prefix(site))
	}
	if denied.count > 0 {
		return command.ErrForbidden.With("the token may not write all keys under %s; extend its policy, or select fewer sites", &denied)
	}
	return nil
}

// authorize returns command.ErrForbidden if q is limited, and r is not its own. Rights decide that and not the
// token's ID, because each run of a CI job may log in anew.
func (s *state) authorize(r *record, q Request) error {
	if !q.Limited {
		return nil
	}
	denied := command.ErrForbidden.With("rollout %s was started by an operator, or the token may not read its source and write all its targets", r.ID)
	unreadable := func(prefix string) bool { return !q.Rights.DecideTree(acl.Read, acl.Key, prefix).Allowed }
	if r.Writable == nil || slices.ContainsFunc(SourceRoots(r.RolloutSpec), unreadable) {
		return denied
	}
	if err := s.loadSites(r); err != nil {
		return err
	}
	sites := slices.Concat(s.unwritten(r), slices.Collect(maps.Keys(r.sites)), slices.Collect(maps.Keys(r.Edited)))
	lacks := func(prefix string) bool { return !q.Rights.DecideTree(acl.Write, acl.Key, prefix).Allowed }
	if slices.ContainsFunc(sites, func(site string) bool { return lacks(r.prefix(site)) }) ||
		(len(sites) == 0 && slices.ContainsFunc(r.Writable.Prefixes, lacks)) {
		return denied
	}
	return nil
}

// reportsFor returns a site's reports as r may use and quote them. A program's text may contain any value that it has
// read, so a limited rollout quotes only the programs that read within its target.
func (d *round) reportsFor(r *record, site string) []command.SiteReport {
	target := r.prefix(site)
	within := func(prefix string) bool { return strings.HasPrefix(prefix, target) }
	reports := slices.DeleteFunc(slices.Clone(d.reports(site)), func(rep command.SiteReport) bool {
		return rep.Partial && !within(rep.Prefix) // The whole target may be hidden from that program.
	})
	if r.Writable == nil {
		return reports
	}
	return sitereport.Withhold(reports, within)
}
