package condition

import "github.com/holdfast-db/holdfast/command"

// Redact returns c without its cause. It also hides the subject, unless that is a node, a site or the cluster.
func Redact(c command.Condition) command.Condition {
	c.Cause = ""
	if c.Subject != c.Node && c.Subject != c.Site && c.Subject != Cluster.Name {
		c.Subject = command.Hidden
	}
	return c
}

// ForSite returns a copy of list for a site that must not learn the keys of other sites.
func ForSite(list []command.Condition, site string) []command.Condition {
	visible := make([]command.Condition, len(list))
	for i, c := range list {
		visible[i] = c
		if KindOf(c).Private && c.Site != site {
			visible[i] = Redact(c)
		}
	}
	return visible
}
