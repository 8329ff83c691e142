package http

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	nethttp "net/http"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

const sitePoliciesPath = "/v1/site-policies"

func sitePolicyRoutes(everywhere params) []route {
	return []route{
		{method: nethttp.MethodGet, path: sitePoliciesPath, params: everywhere | paramsOfConsistency, handle: (*Server).getSitePolicies, rule: ruleToken, edge: true},
		{method: nethttp.MethodPut, path: sitePoliciesPath + "/*name", params: everywhere | set(paramForce), handle: (*Server).putSitePolicy, rule: ruleOperatorWrite},
		{method: nethttp.MethodDelete, path: sitePoliciesPath + "/*name", params: everywhere | set(paramForce), handle: (*Server).deleteSitePolicy, rule: ruleOperatorWrite},
		{method: nethttp.MethodGet, path: siteLabelsPath, params: everywhere | paramsOfConsistency, handle: (*Server).getSiteLabels, rule: ruleToken, edge: true},
		{method: nethttp.MethodPut, path: siteLabelsPath + "/*name", params: everywhere, handle: (*Server).putSiteLabels, rule: ruleOperatorWrite},
	}
}

func (x *exchange) readSitePolicies(o command.ReadOptions) (all command.SitePolicies, err error) {
	all, _, err = readFrom(x, o, command.ReadSitePolicies)
	return all, err
}

// addSitePolicies fills in the policy of each remote site. A node that cannot read its state still lists the sites.
// So does an edge, which knows only the policy of its own site.
func (x *exchange) addSitePolicies(sites []command.Site) {
	if x.s.isEdge() {
		return
	}
	all, _ := x.readSitePolicies(command.ReadOptions{Mode: command.ReadStale})
	for i := range sites {
		if !sites[i].Home {
			sites[i].Policy = all.Select(sites[i].Name, sites[i].Labels)
		}
	}
}

// getSitePolicies serves GET /v1/site-policies.
func (s *Server) getSitePolicies(x *exchange) error {
	o, err := x.readOptions()
	if err != nil {
		return err
	}
	return x.replyOrFail(x.readSitePolicies(o))
}

// putSitePolicy serves PUT /v1/site-policies/NAME, which replaces the policy of a site, a
// pattern or a label.
func (s *Server) putSitePolicy(x *exchange) error {
	p := command.SitePolicy{Site: x.pathArg()}
	err := x.decodeSetting("Site policy", decodeStrictly, &p)
	if err == nil {
		err = x.checkSitePolicy(&p)
	}
	if err != nil {
		return err
	}
	value, _ := json.Marshal(p) // plain fields cannot fail to encode
	return x.storeSitePolicy(p.Site, value, p.Describe(""))
}

func (x *exchange) checkSitePolicy(p *command.SitePolicy) error {
	if p.Site != x.pathArg() {
		return badRequest("Invalid site policy: its Site differs from the name in the path")
	}
	if err := p.Validate(); err != nil {
		return badRequest("Invalid site policy: " + err.Error()).advise("see holdfast sites set --help for examples")
	}
	_, err := x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		if p.Site == v.Cluster().HomeSite {
			return badRequest("Invalid site policy: " + p.Site + " is the home site, which is never restricted").advise("use ACLs to restrict its clients")
		}
		members, err := v.Members()
		for _, m := range members {
			if m.Level < command.LevelSites {
				return command.ErrCommandLevel.With("%s runs version %s, which does not support site policies", m.Name, m.Version)
			}
			if m.Level < command.LevelFleets && command.SelectsByLabel(p.Site) {
				return command.ErrCommandLevel.With("%s runs version %s, which does not support site labels", m.Name, m.Version)
			}
			if m.Level < command.LevelFleets && p.HistoryAge != "" {
				return command.ErrCommandLevel.With("%s runs version %s, which cannot limit the history of edges", m.Name, m.Version)
			}
			if m.Level < command.LevelEdges && len(p.Prefixes) > 0 {
				return command.ErrCommandLevel.With("%s runs version %s, which does not support the prefixes of edge sites", m.Name, m.Version)
			}
		}
		return cmp.Or(err, x.checkPolicyChange(v, p.Site, p))
	})
	return err
}

// checkPolicyChange checks the effect on the sites of replacing the named policy with p, or of
// removing it if p is nil.
func (x *exchange) checkPolicyChange(v command.View, name string, p *command.SitePolicy) error {
	allowWider, err := x.q.boolean(paramForce)
	if err != nil {
		return err
	}
	before, err := command.ReadSitePolicies(v)
	if err != nil {
		return err
	}
	after := slices.DeleteFunc(slices.Clone(before), func(p command.SitePolicy) bool { return p.Site == name })
	if p != nil {
		after = append(after, *p)
		slices.SortFunc(after, func(a, b command.SitePolicy) int { return cmp.Compare(a.Site, b.Site) })
	}
	labels, err := command.ReadSiteLabels(v)
	if err != nil {
		return err
	}
	if err := checkMembersKeepAllKeys(v, name, before, after, labels); err != nil || allowWider {
		return err
	}
	// Only a site with labels can have a policy that selects by label.
	byLabel := func(p *command.SitePolicy) bool { return p != nil && command.SelectsByLabel(p.Site) }
	for _, site := range slices.Sorted(maps.Keys(labels)) {
		was, is := before.Select(site, labels[site]), after.Select(site, labels[site])
		if site == v.Cluster().HomeSite || !byLabel(was) && !byLabel(is) {
			continue
		}
		if err := checkNoGain("Invalid site policy", site, was, is, "force"); err != nil {
			return err
		}
	}
	return nil
}

// checkNoGain rejects a change with which a site would hold or could change more than before. The
// argument override says how a client of the API permits that.
func checkNoGain(title, site string, was, is *command.SitePolicy, override string) error {
	gain := command.SiteGain(site, was, is)
	if gain == "" {
		return nil
	}
	return badRequest(fmt.Sprintf("%s: site %s would %s, because it would go from %s to %s", title, site, gain, describePolicy(was, site), describePolicy(is, site))).
		advise("if that is intended, repeat the change with --allow-wider (" + override + " in the API)")
}

// checkMembersKeepAllKeys rejects a change of the named policy that would limit a site with members
// to a subset, because a member holds all keys. A site whose policy stays the same is not checked,
// so that several such sites can be corrected one at a time.
func checkMembersKeepAllKeys(v command.View, name string, before, after command.SitePolicies, labels command.SiteLabels) error {
	members, err := v.Members()
	for _, m := range members {
		was, is := before.Select(m.Site, labels[m.Site]), after.Select(m.Site, labels[m.Site])
		if m.Site == v.Cluster().HomeSite || is == nil || len(is.Prefixes) == 0 || is.Site != name && was != nil && was.Site == is.Site {
			continue
		}
		return errSubsetOfMember("Invalid site policy", is, &m)
	}
	return err
}

// errSubsetOfMember returns the error for a change that would put the site of m under p, a policy with prefixes.
func errSubsetOfMember(title string, p *command.SitePolicy, m *command.Member) error {
	hint := "exempt the site with a policy of its own, such as holdfast sites set " + m.Site + " --unrestricted, or replace its members with edges"
	if p.Site == m.Site {
		hint = "replace the site's members with edges, or use --write-prefix, which limits only writes"
	}
	return badRequest(fmt.Sprintf("%s: the prefixes of policy %s would apply to site %s, whose member %s holds all keys", title, p.Site, m.Site, m.Name)).advise(hint)
}

// deleteSitePolicy serves DELETE /v1/site-policies/NAME.
func (s *Server) deleteSitePolicy(x *exchange) error {
	name := x.pathArg()
	all, err := x.readSitePolicies(command.ReadOptions{Mode: command.ReadConsistent})
	if err == nil && !slices.ContainsFunc(all, func(p command.SitePolicy) bool { return p.Site == name }) {
		missing := &problem{status: nethttp.StatusNotFound, code: "unknown_site", text: "No site policy has that name", hint: "list the policies with holdfast sites policies"}
		labels, _, _ := readFrom(x, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (command.Labels, error) { return command.ReadLabels(v, name) })
		if p := all.Select(name, labels); p != nil {
			missing.hint = "the policy " + p.Site + " applies to that site: remove it, or exempt the site with holdfast sites set --unrestricted"
		}
		err = missing
	}
	if err == nil {
		_, err = x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
			return x.checkPolicyChange(v, name, nil)
		})
	}
	if err != nil {
		return err
	}
	return x.storeSitePolicy(name, nil, "removed")
}

func (x *exchange) storeSitePolicy(name string, value []byte, described string) error {
	x.object = &auditObject{ID: name, Name: described}
	err := x.proposeAndReply(&command.SettingPut{Name: command.SettingsOfSitePolicies + name, Value: value}, "")
	if err == nil && x.w.Status() == nethttp.StatusOK {
		x.logAction("changed a site policy", "policy", name, "now", described)
	}
	return err
}
