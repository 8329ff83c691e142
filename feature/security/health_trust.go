package security

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
)

// reportTime is how long the nodes get to report to a new leader.
const reportTime = 5 * time.Second

// Trust holds the facts about the nodes' certificates and safeguards.
type Trust struct {
	health.Facts
	Lockouts []command.Lockout
	Expired  []command.ExpiredNode
	CAs      command.Authorities
	// JoinTokens is needed only while several CAs are trusted.
	JoinTokens []command.JoinTokenRecord
	Now        time.Time
	// HasEdges is set if any edge is registered. Facts has none if they could not be surveyed.
	HasEdges bool
	// Leading is the time since the election.
	Leading time.Duration
}

// peer is a member or an edge. Its TLSState is zero if it has reported none.
type peer struct {
	node condition.Subject
	command.TLSState
	safeguards map[string]bool
	reported   bool
	connected  bool
	plain      bool // it is known to connect without TLS
	remote     bool // it serves HTTPS with a certificate from another node
}

func newPeer(name, site string, h *command.NodeHealth) peer {
	p := peer{node: condition.Node(name, site), reported: h != nil}
	if h != nil {
		p.TLSState, p.safeguards = *cmp.Or(h.TLS, &command.TLSState{}), h.Safeguards
	}
	return p
}

// hasSecret reports whether p has the cluster secret. Only such a node issues certificates, and reports their lifetime.
func (p peer) hasSecret() bool { return p.Lifetime != "" }

// namesOf returns the names of the peers that match.
func namesOf(peers []peer, match func(peer) bool) (names []string) {
	for _, p := range peers {
		if match(p) {
			names = append(names, p.node.Name)
		}
	}
	return names
}

// peers returns the members in the order of Facts, and those followed by the edges.
func (t Trust) peers() (members, all []peer) {
	for _, site := range t.Sites {
		for _, s := range site.Servers {
			p := newPeer(s.Name, site.Name, s.Health)
			p.plain = (s.TLS == command.TLSUnused && !p.reported) || (p.reported && s.Health.TLS == nil)
			p.remote = s.Role == command.RoleLearner && p.safeguards["https"] && !p.hasSecret()
			p.connected = p.reported && s.State != command.ReplicaUnreachable
			members = append(members, p)
		}
	}
	all = slices.Clip(members)
	for _, e := range t.Edges.Edges {
		p := newPeer(e.Name, e.Site, e.Health)
		p.plain = e.Connected() && !e.TLS
		p.remote = route.Encrypted(e.HTTP)
		p.connected = e.Connected()
		all = append(all, p)
	}
	return members, all
}

// Conditions compares the nodes with each other, and with the cluster's settings.
func (t Trust) Conditions() []command.Condition {
	var l condition.List
	members, all := t.peers()
	rest := members
	for _, site := range t.Sites {
		addSafeguards(&l, rest[:len(site.Servers)], site.Policy)
		rest = rest[len(site.Servers):]
	}

	usesTLS := slices.ContainsFunc(members, func(p peer) bool { return p.reported && !p.plain })
	connected := namesOf(all, func(p peer) bool { return p.connected })
	for _, p := range all {
		if p.plain && usesTLS {
			l.Add(condition.TLSUnused, p.node, "")
		}
		for _, name := range p.WithRetiredCA {
			if !slices.Contains(connected, name) {
				l.Add(condition.CARetired, condition.Node(name, ""), "the node cannot connect to %s", p.node.Name)
			}
		}
	}
	for _, lockout := range t.Lockouts {
		trusting := namesOf(members, func(p peer) bool { return slices.ContainsFunc(p.Authorities, lockout.Exposes) })
		l.AddFor(trusting, condition.LockoutIneffective, condition.Named(lockout.Name()), "the secret is trusted by %s")
	}
	expired := map[string][]string{}
	for _, n := range t.Expired {
		expired[n.Site] = append(expired[n.Site], n.Site+"/"+n.Name)
	}
	for site, names := range expired {
		l.AddFor(names, condition.ReadmissionNeeded, condition.Site(site), "%s")
	}
	t.addRotation(&l, members, all)
	t.addRemoval(&l, members, all)
	t.addJoinTokens(&l)
	addLifetimes(&l, members, all)
	return l
}

// addSafeguards compares the members of one site. Sites may differ on purpose, because each has its own network.
func addSafeguards(l *condition.List, site []peer, policy *command.SitePolicy) {
	for _, p := range site {
		if name, err := url.Parse(p.Name); err == nil && strings.HasPrefix(name.Path, "/voter/") && policy.RestrictsMembers() {
			l.Add(condition.SiteUnconfined, p.node, "the site policy %q would not confine an intruder on its host", policy.Site)
		}
		var lacking []string
		for _, flag := range slices.Sorted(maps.Keys(p.safeguards)) {
			if others := namesOf(site, func(o peer) bool { return o.safeguards[flag] }); others != nil && !p.safeguards[flag] {
				lacking = append(lacking, "without --"+flag+", unlike "+others[0])
			}
		}
		l.AddFor(lacking, condition.SafeguardsDiffer, p.node, "the node runs %s")
	}
}

func addLifetimes(l *condition.List, members, all []peer) {
	var each []string
	for _, p := range members {
		if p.hasSecret() {
			each = append(each, p.Lifetime+" on "+condition.Some(namesOf(members, func(o peer) bool { return o.Lifetime == p.Lifetime })))
		}
	}
	if each = slices.Compact(slices.Sorted(slices.Values(each))); len(each) > 1 {
		l.Add(condition.LifetimesDiffer, condition.Cluster, "%s", strings.Join(each, "; "))
	}
	unset := namesOf(members, func(p peer) bool { return p.DefaultLifetime })
	if unset != nil && slices.ContainsFunc(all, func(p peer) bool { return p.remote || p.IssuesForHTTPS }) {
		const days = int(command.DefaultCertLifetime / (24 * time.Hour))
		l.Add(condition.LifetimeShort, condition.Cluster, "the lifetime is not set on %s, so clients fail once their site has been cut off for %d days (%d with an earlier release)",
			condition.Some(unset), days-days/command.EarlyRenewals, days/3)
	}
}
