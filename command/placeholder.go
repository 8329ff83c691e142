package command

import (
	"fmt"
	"regexp"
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
