package http

import (
	"errors"
	"fmt"
	nethttp "net/http"
	"slices"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// headerFiltered is Consul's X-Consul-Results-Filtered-By-ACLs in canonical form.
const headerFiltered = "X-Consul-Results-Filtered-By-Acls"

// MarkFiltered tells the client that results were left out. As in Consul, the anonymous token is not told, so that a
// client without credentials cannot probe for names.
func (x *Exchange) MarkFiltered() {
	if x.guard.Identity().Accessor != acl.Anonymous {
		x.SetHeader(headerFiltered, "true")
	}
}

// markRules marks a response with changes as filtered if the client may not read all keys under prefix. It then also
// identifies the rules, so that a cache notices when they change. That does not depend on which keys exist.
func (x *Exchange) markRules(prefix string) {
	if !x.MayReadTree(prefix) {
		x.MarkFiltered()
		x.rulesHeader(prefix)
	}
}

func (x *Exchange) rulesHeader(prefix string) {
	x.SetHeader("X-Holdfast-Rules", rulesID(x.guard.Identity().Authorizer, x.Root()+prefix))
}

// rulesID identifies the rules that hide keys under prefix. It is empty if there are none.
func rulesID(a *acl.Authorizer, prefix string) string {
	if a.DecideTree(acl.Read, acl.Key, prefix).Allowed {
		return ""
	}
	return strconv.FormatUint(a.ReadDigest(prefix), 16)
}

// MayReadTree reports whether the client may read every possible key under prefix.
func (x *Exchange) MayReadTree(prefix string) bool {
	return x.guard == nil || x.guard.Identity().DecideTree(acl.Read, acl.Key, x.Root()+prefix).Allowed
}

// hidesKeys reports whether, at revision, there is a key under prefix that the client may not read, and does not ignore.
// For the anonymous token the result depends only on its rules, so it does not reveal whether such a key exists.
func (x *Exchange) hidesKeys(prefix string, revision uint64) (hidden bool, err error) {
	if x.MayReadTree(prefix) {
		return false, nil
	}
	who := x.guard.Identity()
	if who.Accessor == acl.Anonymous {
		return true, nil
	}
	prefix = who.Root + prefix
	ignored, _ := x.Query.ignoredPatterns() // checkKeyRead has validated them
	o := command.ReadOptions{Mode: command.ReadStale, MinRevision: revision, Held: true}
	_, err = x.s.unguarded.Read(x.Context(), o, func(v command.View) error {
		// The first key that an ACL rule covers gives the result for all following keys under that
		// rule, so this loop needs only one seek per rule and ignored folder.
		hidden = false
		for after, more := "", true; more; {
			more = false
			err := v.ScanKeysAt(command.Range{Prefix: prefix, After: after}, revision, func(key string, _ uint64) bool {
				if who.May(acl.Read, acl.Key, key) {
					after, more = who.Skip(acl.Key, key)
					return false
				}
				matched, isIgnored := ignored.Match(key[len(prefix):])
				hidden, more = !isIgnored, isIgnored && len(key) > len(prefix+matched)
				if more { // All keys in that folder are ignored.
					after = prefix + matched + "/\xff"
				}
				return isIgnored && !more
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
	return hidden, err
}

// markHiddenKeys marks a response about the keys under prefix as filtered, unless it is known to be complete.
func (x *Exchange) markHiddenKeys(prefix string, revision uint64) {
	if hidden, err := x.hidesKeys(prefix, revision); hidden || err != nil {
		x.MarkFiltered()
	}
}

// markHiddenSessions marks the response as filtered if the given function yields a session that the
// client may not read.
func (x *Exchange) markHiddenSessions(find func(command.View, func(command.Session) bool) error) {
	g := x.guard
	if g == nil || g.Identity().DecideTree(acl.Read, acl.Session, "").Allowed {
		return
	}
	hidden := false
	_, err := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		return find(v, func(s command.Session) bool {
			hidden = g.KnowsSession(&s) && !g.Identity().May(acl.Read, acl.Session, s.Node)
			return !hidden
		})
	})
	if hidden || err != nil {
		x.MarkFiltered()
	}
}

// checkExport rejects an export that would leave out keys, unless the client asks for a partial one.
func (x *Exchange) checkExport(prefix string, revision uint64) error {
	partial, err := x.Query.Boolean(ParamPartial)
	if err != nil {
		return err
	}
	hidden, err := x.hidesKeys(prefix, revision)
	switch {
	case err != nil || !hidden:
		return err
	case partial:
		x.MarkFiltered()
		return nil
	}
	who := "the token"
	if x.guard.Identity().Accessor == acl.Anonymous {
		who = "the request has no token, and the anonymous token"
	}
	return &Problem{
		Status: nethttp.StatusForbidden, Code: codeForbidden, HintInText: true,
		Text: fmt.Sprintf("Permission denied: %s may not read all keys under %q, so the export would be incomplete", who, prefix),
		Hint: "use a token that may read them, or export only the readable keys with ?partial (holdfast kv export --partial)", reason: command.ReasonHiddenKeys,
	}
}

// SeesEverything reports whether the client may read every key, directly or from a snapshot file.
// Two things are hidden from all other clients: diagnostics that can name a key, and lineages. A
// lineage is a hash of all changes, so a client could use it to confirm a guessed value.
func (x *Exchange) SeesEverything() bool {
	return x.guard == nil || (x.Root() == "" && (x.MayReadTree("") || x.guard.Identity().May(acl.Write, acl.ACL, "")))
}

// RedactedProblem replaces a diagnostic message that may name keys.
const RedactedProblem = "details are hidden because the token may not read all affected keys"

func RedactProblem(text *string) {
	if *text != "" {
		*text = RedactedProblem
	}
}

// visibleLineage returns lineage if the client may see it, and otherwise a placeholder.
func (x *Exchange) visibleLineage(lineage string) string {
	if x.SeesEverything() {
		return lineage
	}
	return hidden
}

// visibleSites returns the sites without their lineage hashes, unless the client may see those
// hashes. Like the functions below, it modifies a copy, because the node may share its values
// between requests.
func (x *Exchange) visibleSites(sites []command.Site) []command.Site {
	sites = condition.SitesWithoutHealth(sites)
	if x.SeesEverything() {
		return sites
	}
	for i := range sites {
		servers := sites[i].Servers
		for j := range servers {
			if servers[j].Lineage != "" { // an empty one means that the node has not reported
				servers[j].Lineage = hidden
			}
		}
	}
	return sites
}

func (x *Exchange) VisibleReplicaStatus(s command.ReplicaStatus) command.ReplicaStatus {
	s.Health = nil
	if x.SeesEverything() {
		return s
	}
	if s.UnprotectedKeys != "" {
		s.UnprotectedKeys = hidden
	}
	s.Lineage, s.Damaged, s.WithheldKeys = hidden, slices.Clone(s.Damaged), ""
	for i, d := range s.Damaged {
		s.Damaged[i] = command.Corruption{Table: d.Table, From: hidden, To: hidden, Problem: RedactedProblem, Found: d.Found}
	}
	if s.Edge != nil {
		edge := *s.Edge
		edge.Subset, edge.Fetching = x.visiblePrefixes(edge.Subset), x.visiblePrefixes(edge.Fetching)
		s.Edge = &edge
	}
	return s
}

// visiblePrefixes replaces the prefixes whose keys the client may not read. The empty prefix names no key, so it stays.
func (x *Exchange) visiblePrefixes(prefixes []string) []string {
	prefixes = slices.Clone(prefixes)
	for i, prefix := range prefixes {
		if prefix != "" && (x.Root() != "" || !x.MayReadTree(prefix)) {
			prefixes[i] = hidden
		}
	}
	return prefixes
}

// VisibleSubsetError removes the detail of a command.ErrOutsideSubset, which may name the subset or the token's root,
// unless the client may read all keys. It returns other errors unchanged.
func (x *Exchange) VisibleSubsetError(err error) error {
	if errors.Is(err, command.ErrOutsideSubset) && err != errSubsetChanged && !x.SeesEverything() {
		return command.ErrOutsideSubset
	}
	return err
}

// MayReadScope reports whether the client may read all keys of scope.
func (x *Exchange) MayReadScope(scope command.Scope) bool {
	return x.guard == nil || x.guard.Identity().DecideScope(acl.Read, scope).Allowed
}

// hidden is the placeholder for a redacted value.
const hidden = command.Hidden
