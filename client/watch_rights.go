package client

import "strings"

// noteRightsComment reports the change of the token's rights that a comment in the stream announces, if any.
func (w *watcher) noteRightsComment(comment string) {
	switch comment {
	case "rights lost":
		w.reportRights(w.c.health.rightsLost)
	case "rights gained":
		w.reportRights(w.c.health.rightsGained)
	}
	if rules, ok := strings.CutPrefix(comment, "rules "); ok {
		w.lastRules = rules
	}
}

// noteRules reports a change of rights between two streams. rules is empty if the token may read all keys.
// Any other value does not show in which direction the rights have changed.
func (w *watcher) noteRules(rules string) {
	switch {
	case !w.connected || rules == w.lastRules:
	case w.lastRules == "":
		w.reportRights(w.c.health.rightsLost)
	default:
		w.reportRights(w.c.health.rightsGained)
	}
	w.lastRules = rules
}

func (w *watcher) reportRights(report func(prefix string)) {
	if report != nil {
		report(w.prefix)
	}
}
