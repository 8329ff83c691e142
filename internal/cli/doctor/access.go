package doctor

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Access describes the restrictions that an upgrade or a recovery may have lifted.
type Access struct {
	command.ACLStatus
	Lost command.LostSecurity `json:",omitzero"`
}

// fetchAccess ignores errors, because older versions lack the route, and the other checks report a node that fails.
func fetchAccess(ctx context.Context, dial Dial, address string) Access {
	c, err := dial(address)
	if err != nil {
		return Access{}
	}
	defer c.Close()
	status, _, _ := c.ACLStatus(ctx)
	lost, _, _ := c.LostSecurity(ctx)
	return Access{status, lost}
}

func (a Access) diagnose(r reporter) {
	if a.Assumed {
		r.add(Warning, "access", command.AssumedOffRemedy, "%s", command.AssumedOff)
	}
	if len(a.DenyingNodes) > 0 {
		r.add(Warning, "access", "once all clients have tokens, run holdfast acl mode deny",
			"the cluster's ACL mode is allow, so clients need a token only at %s", strings.Join(a.DenyingNodes, ", "))
	}
	if a.LostMode != "" {
		r.add(Critical, "access", command.LostModeRemedy, "a promotion or a rollback has lost the ACL mode %s; the nodes that had it keep it, but the others are in the mode %s", a.LostMode, a.Mode)
	}
	var lost []string
	for _, record := range a.Lost.Records {
		lost = append(lost, record.Description)
	}
	if a.Lost.Truncated {
		lost = append(lost, "records that the leader has logged")
	}
	if len(lost) > 0 {
		r.add(Critical, "access", command.LostSecurityRemedy, "a promotion or a rollback may have undone the deletion or a change of: %s", cliutil.Some(lost, maxNamed))
	}
	if a.NarrowedSites > 0 {
		r.add(Warning, "access", command.LostSubsetRemedy+"; the leader has logged the sites",
			"a promotion or a rollback has lost a narrower policy of %s, whose edges keep their narrower prefixes", units.Plural(a.NarrowedSites, "site"))
	}
}

// diagnoseAccess reports the members through which a restriction can be bypassed.
func (c Cluster) diagnoseAccess(r reporter) {
	c.Access.diagnose(r)
	var open []string
	for _, e := range c.Edges.All {
		if e.Problem == command.IgnoresACLs && c.Access.Mode != command.ACLOff {
			open = append(open, e.Name)
		}
	}
	if len(open) > 0 {
		r.at(cliutil.Some(open, maxNamed)).add(Critical, "access", "upgrade each edge, or restart it with --acl",
			"anyone can read the keys on %s without --acl", units.Plural(len(open), "older edge"))
	}
	for _, site := range c.Sites {
		nodes := slices.DeleteFunc(slices.Clone(c.Nodes), func(n Node) bool {
			return !slices.ContainsFunc(site.Servers, func(s command.Server) bool { return s.Name == n.Name })
		})
		for _, n := range nodes {
			if p := site.Policy; p.RestrictsMembers() && n.hasVoterCertificate() {
				r.at(n.Name).add(Warning, "access", "unless you are promoting its site, restart the node with a learner's join token or certificate, and then replace the secret or revoke the old certificate",
					"the node has the cluster secret or a voter's certificate, so the site policy %q would not confine an intruder on its host", p.Site)
			}
			// Sites may differ on purpose, because each has its own network.
			n.compareSafeguards(r.at(n.Name), nodes)
		}
	}
}

func (n Node) hasVoterCertificate() bool {
	if n.Replica.TLS == nil {
		return false
	}
	name, err := url.Parse(n.Replica.TLS.Name)
	return err == nil && strings.HasPrefix(name.Path, "/voter/")
}

// compareSafeguards reports the safeguards that n lacks although another node of its site has them.
func (n Node) compareSafeguards(r reporter, site []Node) {
	for _, flag := range slices.Sorted(maps.Keys(n.Replica.Safeguards)) {
		if i := slices.IndexFunc(site, func(other Node) bool { return other.Replica.Safeguards[flag] }); i >= 0 && !n.Replica.Safeguards[flag] {
			r.add(Warning, "access", "give all members of the site the same --"+flag, "the node runs without --%s, unlike %s at the same site", flag, site[i].Name)
		}
	}
}
