package siterules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// NewEdgePolicy returns the first policy of a site with edges. The site holds the keys under both lists of prefixes, and may
// change only those under writable.
func NewEdgePolicy(site string, readable, writable []string) (*SitePolicy, error) {
	all := slices.Concat(readable, writable)
	for _, prefix := range all {
		if !strings.HasSuffix(prefix, "/") || strings.Contains(prefix, "/,") {
			return nil, fmt.Errorf("%q is not a single prefix that ends with a slash; give each prefix separately, such as config/", prefix)
		}
		if strings.Contains(prefix, "//") {
			return nil, fmt.Errorf("the prefix %q has an empty part; check for a variable that is not set", prefix)
		}
		if _, err := CheckPlaceholders(prefix); err != nil {
			return nil, err
		}
	}
	return &SitePolicy{Site: site, Prefixes: keyrecord.NewSubset(all...), WritePrefixes: writable, ReadOnly: len(writable) == 0}, nil
}
