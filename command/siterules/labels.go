package siterules

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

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
		return fmt.Errorf("%.140q is not a label: write KEY=VALUE, each with up to 63 letters, digits, dots, dashes and underscores, beginning with a letter or a digit",
			key+"="+value)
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

// Names returns the sorted names of the sites.
func (s SiteLabels) Names() []string { return slices.Sorted(maps.Keys(s)) }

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

// LabelChange changes some labels of one site, and keeps the others.
type LabelChange struct {
	// Set holds the labels to add or replace, and Remove the keys of those to remove.
	Set    Labels   `json:",omitempty"`
	Remove []string `json:",omitempty"`
	// AllowWider permits a change that puts the site under a policy with which it holds or may
	// change more than before. Without it, such a change is rejected.
	AllowWider bool `json:",omitempty"`
	// AllowNarrower permits a change after which the site's edges stop serving some of their keys.
	AllowNarrower bool `json:",omitempty"`
	// AllowEmpty permits a change that puts a site with edges under a policy that gives them no keys.
	AllowEmpty bool `json:",omitempty"`
	// AllowTokenLoss permits a change after which the site rejects tokens that are bound to its old labels.
	AllowTokenLoss bool `json:",omitempty"`
}

// Apply returns the labels that result from the change, or an error that says what is wrong with it.
func (c *LabelChange) Apply(old Labels) (Labels, error) {
	if len(c.Set)+len(c.Remove) == 0 {
		return nil, errors.New("no label is set or removed")
	}
	labels := Labels{}
	maps.Copy(labels, old)
	maps.Copy(labels, c.Set)
	for _, key := range c.Remove {
		if _, both := c.Set[key]; both {
			return nil, fmt.Errorf("the label %.80q is both set and removed", key)
		}
		if !NamePattern.MatchString(key) {
			return nil, fmt.Errorf("%.80q is not the key of a label", key)
		}
		delete(labels, key)
	}
	return labels, labels.Validate()
}

// LabeledSite is the outcome of a LabelChange.
type LabeledSite struct {
	Site   string
	Labels Labels
	// Policy is the site policy that applies to the site now, or nil.
	Policy *SitePolicy `json:",omitempty"`
	// WithdrawnKeys counts the existing keys that the site's edges stop serving because of the change.
	WithdrawnKeys uint64 `json:",omitempty"`
}
