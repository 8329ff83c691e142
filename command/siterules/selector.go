package siterules

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// A site selector is a site's name (shop-17), a pattern in which * matches any text (shop-*), or a
// label (region=north). Several labels, and at most one pattern, can be joined with +, and must
// then all match (shop-*+region=north+ring=canary). A comma cannot join them, because it separates
// the entries of a list of selectors.

// selectorAnd separates the terms of a site selector.
const selectorAnd = "+"

// maxSiteSelector is the maximum length of a site selector in bytes. It must fit into the name of a
// site policy's setting.
const maxSiteSelector = keyrecord.MaxSettingName - len(SettingPrefix)

// ValidateSiteSelector returns an error that says why a text is not a site selector, or nil.
func ValidateSiteSelector(selector string) error {
	if len(selector) > maxSiteSelector {
		return fmt.Errorf("the site selector %.80q has %d bytes, and the limit is %d", selector, len(selector), maxSiteSelector)
	}
	seen := map[string]bool{} // the keys of the labels, and "" for a pattern
	for term := range strings.SplitSeq(selector, selectorAnd) {
		key, value, isLabel := strings.Cut(term, "=")
		switch {
		case isLabel && strings.Contains(value, ","):
			return fmt.Errorf("%.80q is not a label: to require several labels, join them with %s", term, selectorAnd)
		case isLabel:
			if err := validateLabel(key, value); err != nil {
				return err
			}
		case !NamePattern.MatchString(strings.ReplaceAll(term, "*", "x")):
			return fmt.Errorf("%.80q is not a site name or pattern: use up to 63 letters, digits, dots, dashes, underscores and *, beginning with a letter, a digit or *, or a label such as region=north",
				term)
		default:
			key = ""
		}
		switch {
		case seen[key] && isLabel:
			return fmt.Errorf("the site selector %q has the label %s twice, but a site has only one value for it", selector, key)
		case seen[key]:
			return fmt.Errorf("the site selector %q has more than one name or pattern", selector)
		}
		seen[key] = true
	}
	return nil
}

// SelectsSite reports whether a selector matches a site that has the given labels.
func SelectsSite(selector, site string, labels Labels) bool {
	for term := range strings.SplitSeq(selector, selectorAnd) {
		key, value, isLabel := strings.Cut(term, "=")
		lacksLabel := isLabel && (value == "" || labels[key] != value)
		if lacksLabel || (!isLabel && !MatchSite(term, site)) {
			return false
		}
	}
	return true
}

// SelectsByLabel reports whether a selector depends on labels, which requires command.ProtocolFleets.
func SelectsByLabel(selector string) bool { return strings.Contains(selector, "=") }

// IsSiteName reports whether a selector is the name of one site, and not a pattern or a label.
func IsSiteName(selector string) bool { return !strings.ContainsAny(selector, "*=") }

// SplitSiteSelector returns the name or pattern in a selector, or "*" if it has none, and the labels
// that it requires.
func SplitSiteSelector(selector string) (pattern string, labels Labels) {
	pattern, labels = "*", Labels{}
	for term := range strings.SplitSeq(selector, selectorAnd) {
		if key, value, isLabel := strings.Cut(term, "="); isLabel {
			labels[key] = value
		} else {
			pattern = term
		}
	}
	return pattern, labels
}

// MatchSite reports whether a site matches a name, or a pattern in which * matches any text. Use
// SelectsSite for a selector that may have labels.
func MatchSite(pattern, site string) bool {
	if !strings.Contains(pattern, "*") {
		return site == pattern
	}
	parts := strings.Split(pattern, "*")
	rest, ok := strings.CutPrefix(site, parts[0])
	for _, part := range parts[1 : len(parts)-1] {
		var found bool
		_, rest, found = strings.Cut(rest, part)
		ok = ok && found
	}
	return ok && strings.HasSuffix(rest, parts[len(parts)-1])
}

// NamePattern matches valid node, site and datacenter names. Such names are safe to use in fault
// switch addresses, tables, HTTP headers and file names.
var NamePattern = regexp.MustCompile(fmt.Sprintf(`^[A-Za-z0-9][A-Za-z0-9._-]{0,%d}$`, maxName-1))

const maxName = 63
