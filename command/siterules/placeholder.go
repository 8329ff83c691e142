package siterules

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	// placeholderLike matches a word in braces, in the spellings of common template languages.
	placeholderLike = regexp.MustCompile(`\$?\{+[^{}/]*\}+`)
	// misspelledSite matches the placeholders that can only be meant as SitePlaceholder.
	misspelledSite = regexp.MustCompile(`(?i)^\$?\{+ *[.$]?sites?([-_. ]?(name|id))? *\}+$`)
)

// ExpandSite replaces each SitePlaceholder in text with the name of a site.
func ExpandSite(text, site string) string { return strings.ReplaceAll(text, SitePlaceholder, site) }

// HasSitePlaceholder reports whether text contains SitePlaceholder.
func HasSitePlaceholder(text string) bool { return strings.Contains(text, SitePlaceholder) }

// MentionsSite reports whether text contains SitePlaceholder or a misspelling of it.
func MentionsSite(text string) bool {
	return HasSitePlaceholder(text) || slices.ContainsFunc(placeholderLike.FindAllString(text, -1), misspelledSite.MatchString)
}

// CheckPlaceholders returns an error if a name or a prefix has a misspelled SitePlaceholder, or has
// other braces beside a correct one. Keys may contain braces, so any other word in braces is valid
// and is matched literally. The result then has a warning about it.
func CheckPlaceholders(name string) (warning string, err error) {
	for _, found := range placeholderLike.FindAllString(name, -1) {
		switch {
		case found == SitePlaceholder:
		case misspelledSite.MatchString(found):
			return "", fmt.Errorf("%s in %.80q is not a placeholder; write %s for the name of the site", found, name, SitePlaceholder)
		case warning == "":
			warning = fmt.Sprintf("%.80s in %.80q is matched literally; the only placeholder is %s", found, name, SitePlaceholder)
		}
	}
	if HasSitePlaceholder(name) && strings.ContainsAny(ExpandSite(name, ""), "{}") {
		return "", fmt.Errorf("%.80q has a placeholder other than %s", name, SitePlaceholder)
	}
	return warning, nil
}

// MatchesLongerSites reports whether a prefix with SitePlaceholder can also match the names that belong
// to a site with a longer name, as shops/{site} at shop-1 matches shops/shop-10/. That is so unless a
// character that no site's name has, such as a slash, follows the placeholder somewhere.
func MatchesLongerSites(prefix string) bool {
	_, after, found := strings.Cut(prefix, SitePlaceholder)
	return found && !strings.ContainsFunc(ExpandSite(after, ""), func(c rune) bool { return !NamePattern.MatchString("x" + string(c)) })
}
