package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// A rollout with several sources, or with one that depends on the site, stores them all as one version: a bundle. A
// shared key is thus stored once, however many sites get it.
//
// The names in a bundle are SOURCE/SITE/NAME. SOURCE is the position of the source, and SITE is empty if all sites share
// it. The name /SITE/ marks a site whose own sources were read, even if they were empty.

// bundle holds the keys of each source, by site and position.
type bundle map[string]map[int]version

// IsLayered reports whether the sites of a rollout get a merged version, or different ones.
func IsLayered(spec command.RolloutSpec) bool {
	return len(spec.Layers) > 0 || siterules.HasSitePlaceholder(spec.From)
}

// SourceRoots returns the prefixes that contain the sources of all sites that a rollout may ever have.
func SourceRoots(spec command.RolloutSpec) (roots []string) {
	for _, source := range spec.Sources() {
		root, _, _ := strings.Cut(source, command.SitePlaceholder)
		roots = append(roots, root)
	}
	return roots
}

// sources returns the prefixes from which a site gets its keys.
func (r *record) sources(site string) (prefixes []string) {
	for _, source := range r.Sources() {
		prefixes = append(prefixes, siterules.ExpandSite(source, site))
	}
	return prefixes
}

// at returns the version of a site, in which a later source's key replaces an earlier one's.
func (b bundle) at(site string) version {
	sources := maps.Clone(b[""])
	maps.Copy(sources, b[site])
	merged := version{}
	for _, position := range slices.Sorted(maps.Keys(sources)) {
		maps.Copy(merged, sources[position])
	}
	return merged
}

func (b bundle) flatten() version {
	flat := version{}
	for site, sources := range b {
		flat["/"+site+"/"] = &command.Record{}
		for position, keys := range sources {
			for name, rec := range keys {
				flat[fmt.Sprintf("%d/%s/%s", position, site, name)] = rec
			}
		}
	}
	return flat
}

// bundle returns the stored bundle with the given hash.
func (s *state) bundle(hash string) (bundle, error) {
	if b, ok := s.bundles[hash]; ok {
		return b, nil
	}
	flat, err := s.version(hash)
	if err != nil {
		return nil, err
	}
	b := bundle{}
	for full, rec := range flat {
		source, rest, _ := strings.Cut(full, "/")
		site, name, _ := strings.Cut(rest, "/")
		if b[site] == nil {
			b[site] = map[int]version{}
		}
		if position, err := strconv.Atoi(source); err == nil {
			if b[site][position] == nil {
				b[site][position] = version{}
			}
			b[site][position][name] = rec
		}
	}
	s.bundles[hash] = b
	return b, nil
}

// versionAt returns the keys that r gives a site. The caller must not modify them.
func (s *state) versionAt(r *record, site string) (version, error) {
	if !IsLayered(r.RolloutSpec) {
		return s.version(r.Version)
	}
	return s.bundledVersion(r.Version, site)
}

func (s *state) bundledVersion(hash, site string) (version, error) {
	b, err := s.bundle(hash)
	if err != nil {
		return nil, err
	}
	return b.at(site), nil
}

// hadVersion reports whether a written site had r's version before r.
func (r *record) hadVersion(site string) bool {
	rec := r.sites[site]
	return rec.Previous == cmp.Or(rec.Version, r.Version)
}

// versionBefore returns the keys that a written site had before.
func (s *state) versionBefore(site string, rec siteRecord) (version, error) {
	if rec.PreviousIn != "" {
		return s.bundledVersion(rec.PreviousIn, site)
	}
	return s.version(rec.Previous)
}

// findBundle returns the hash of a stored bundle that gives a site the version with the given hash, or "".
func (s *state) findBundle(r *record, site, hash string) (string, error) {
	writers, err := s.writers(r, site, s.rollouts)
	for _, o := range slices.Backward(writers) {
		if !IsLayered(o.RolloutSpec) {
			continue
		}
		if err := s.loadSites(o); err != nil {
			return "", err
		}
		if o.sites[site].Version == hash {
			return o.Version, nil
		}
	}
	return "", err
}

// readBundle reads the sources of p. It includes the sites that may join later, if they have keys already.
func (s *state) readBundle(p *plan) (bundle, error) {
	sites, err := s.expectedSites(p)
	if err != nil {
		return nil, err
	}
	b, size := bundle{"": {}}, 0
	for position, source := range p.Sources() {
		owners := []string{""}
		if siterules.HasSitePlaceholder(source) {
			owners = sites
		}
		total := 0
		for _, site := range owners {
			keys, err := s.readSource(siterules.ExpandSite(source, site))
			if err != nil {
				return nil, err
			}
			if b[site] == nil {
				b[site] = map[int]version{}
			}
			b[site][position], total, size = keys, total+len(keys), size+keys.size()
			if size > command.MaxDeployBytes {
				return nil, obstaclef("the sources of all sites together have more than %d MiB; select fewer sites", command.MaxDeployBytes>>20)
			}
		}
		if total == 0 && !siterules.HasSitePlaceholder(source) {
			return nil, obstaclef("the source %q has no keys", source)
		} else if total == 0 {
			p.unused = source
		}
	}
	return b, nil
}

// expectedSites returns the sites that p selects, and the unknown ones that have keys in a source and a name that it may select.
func (s *state) expectedSites(p *plan) ([]string, error) {
	sites := s.lacking(&p.record)
	maySelect := func(site string) bool {
		return siterules.NamePattern.MatchString(site) && slices.ContainsFunc(p.Sites, func(selector string) bool {
			pattern, _ := siterules.SplitSiteSelector(selector)
			return siterules.MatchSite(pattern, site)
		})
	}
	for _, source := range p.Sources() {
		root, rest, dependsOnSite := strings.Cut(source, command.SitePlaceholder)
		suffix, _, _ := strings.Cut(rest, "/")
		for after, more := "", dependsOnSite; more; { // one seek for each folder under root
			more = false
			err := s.view.ScanKeys(root, after, func(key string, _ uint64) bool {
				folder, _, isFolder := strings.Cut(key[len(root):], "/")
				if site, ok := strings.CutSuffix(folder, suffix); ok && isFolder && maySelect(site) {
					sites = append(sites, strings.Clone(site))
				}
				after, more = root+folder+"/\xff", isFolder
				return !isFolder
			})
			if err != nil {
				return nil, err
			}
		}
	}
	slices.Sort(sites)
	return slices.Compact(sites), nil
}

// checkBundled returns an obstacle if a site has keys of its own in a source, which were not there when r started.
func (s *state) checkBundled(r *record, site string) error {
	b, err := s.bundle(r.Version)
	if err != nil || b[site] != nil {
		return err
	}
	for _, source := range r.Sources() {
		if prefix := siterules.ExpandSite(source, site); prefix != source {
			if keys, _, err := s.view.TreeSize(prefix); err != nil {
				return err
			} else if keys > 0 {
				return obstaclef("its source %q is newer than the rollout; start a new one", prefix)
			}
		}
	}
	return nil
}
