package command

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command/siterules"
)

// ReadSitePolicies returns the policies in v.
func ReadSitePolicies(v View) (SitePolicies, error) {
	all, invalid := SitePolicies{}, error(nil)
	err := v.Settings(SettingsOfSitePolicies, "", func(s Setting) bool {
		if len(s.Value) > 0 {
			all = append(all, SitePolicy{})
			invalid = json.Unmarshal(s.Value, &all[len(all)-1])
		}
		return invalid == nil
	})
	return all, errors.Join(err, invalid)
}

// ReadLabels returns the labels of one site. An edge knows only those of its own site.
func ReadLabels(r SettingsReader, site string) (Labels, error) {
	value, _, err := r.Setting(SettingsOfSiteLabels + site)
	if err != nil {
		return nil, err
	}
	return siterules.DecodeLabels(site, value)
}

// ReadSiteLabels returns the labels of all sites.
func ReadSiteLabels(r SettingsReader) (SiteLabels, error) {
	all, invalid := SiteLabels{}, error(nil)
	err := r.Settings(SettingsOfSiteLabels, "", func(s Setting) bool {
		site := strings.Clone(strings.TrimPrefix(s.Name, SettingsOfSiteLabels))
		var labels Labels
		if labels, invalid = siterules.DecodeLabels(site, s.Value); len(labels) > 0 {
			all[site] = labels
		}
		return invalid == nil
	})
	return all, errors.Join(err, invalid)
}
