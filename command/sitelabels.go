package command

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// SettingsOfSiteLabels is the prefix of the settings that hold the Labels of each site, as JSON,
// under the site's name. The setting remains when the last label is removed, so that a restore
// cannot bring the labels back.
const SettingsOfSiteLabels = SettingsOfSites + "labels/"

// MaxLabels is the maximum number of labels of one site.
const MaxLabels = 32

// Labels holds the labels of one site, such as region=north. An operator sets them at the home site.
type Labels map[string]string

// Validate returns an error that says what is wrong with the labels, or nil.
func (l Labels) Validate() error {
	if len(l) > MaxLabels {
		return fmt.Errorf("the site would have %d labels, and the limit is %d", len(l), MaxLabels)
	}
	for _, key := range slices.Sorted(maps.Keys(l)) {
		if err := validateLabel(key, l[key]); err != nil {
			return err
		}
	}
	return nil
}

func validateLabel(key, value string) error {
	if !NamePattern.MatchString(key) || !NamePattern.MatchString(value) {
		return fmt.Errorf("%.140q is not a label: write KEY=VALUE, each with up to 63 letters, digits, dots, dashes and underscores, beginning with a letter or a digit", key+"="+value)
	}
	return nil
}

// String returns the labels as KEY=VALUE, ordered by key and separated by commas.
func (l Labels) String() string {
	pairs := make([]string, 0, len(l))
	for _, key := range slices.Sorted(maps.Keys(l)) {
		pairs = append(pairs, key+"="+l[key])
	}
	return strings.Join(pairs, ",")
}

// SiteLabels holds the labels of all sites that have any, by the site's name.
type SiteLabels map[string]Labels

// SettingsReader is the part of a View that reads settings.
type SettingsReader interface {
	Setting(name string) (value []byte, modifyRevision uint64, err error)
	Settings(prefix, after string, fn func(Setting) bool) error
}

// ReadLabels returns the labels of one site. An edge knows only those of its own site.
func ReadLabels(r SettingsReader, site string) (Labels, error) {
	value, _, err := r.Setting(SettingsOfSiteLabels + site)
	if err != nil {
		return nil, err
	}
	return DecodeLabels(site, value)
}

// ReadSiteLabels returns the labels of all sites.
func ReadSiteLabels(r SettingsReader) (SiteLabels, error) {
	all, invalid := SiteLabels{}, error(nil)
	err := r.Settings(SettingsOfSiteLabels, "", func(s Setting) bool {
		site := strings.Clone(strings.TrimPrefix(s.Name, SettingsOfSiteLabels))
		var labels Labels
		if labels, invalid = DecodeLabels(site, s.Value); len(labels) > 0 {
			all[site] = labels
		}
		return invalid == nil
	})
	return all, errors.Join(err, invalid)
}

// DecodeLabels decodes the setting that holds a site's labels. An empty value means no labels.
func DecodeLabels(site string, value []byte) (labels Labels, err error) {
	if len(value) == 0 {
		return nil, nil
	}
	if err := json.Unmarshal(value, &labels); err != nil {
		return nil, fmt.Errorf("decode the labels of site %s: %w", site, err)
	}
	return labels, nil
}
