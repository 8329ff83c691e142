package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/configfiles/document"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
)

// checkVariableNames guards loading a .env file. That copies a key such as secret/pw to secret_pw, which other
// ACL rules and site policies may cover. The keys of the target stand in for those of an unknown origin.
func (o *planOrigin) checkVariableNames(cmd *cobra.Command, c *client.Client) error {
	if len(o.changes) == 0 || cliutil.AllSet(cmd, "allow-wider") {
		return nil
	}
	prefix := o.target
	if o.Cluster == o.cluster {
		prefix = o.Prefix
	}
	var keys []string
	if err := guard.Read(cmd, fmt.Sprintf("the names of the keys under %q", prefix), func(ctx context.Context) (err error) {
		keys, _, err = c.Keys(ctx, prefix, "", client.Consistent())
		return err
	}, "allow-wider"); err != nil {
		return err
	}
	renamed := o.renamedKeys(prefix, keys)
	for _, start := range slices.Sorted(maps.Keys(renamed)) {
		r := guard.Renaming{From: prefix + start, To: o.target + document.VariableName(start)}
		r.List = func(context.Context) ([]string, error) { return renamed[start], nil }
		if err := guard.CheckDenyRules(cmd, c, r.From, r.To, r.List, true); err != nil {
			return err
		}
		if err := r.CheckReplication(cmd, c); err != nil {
			return err
		}
	}
	return nil
}

// renamedKeys returns the keys under prefix that the plan writes under the different name of their variable.
// It groups them by the start of their name, up to the last character that differs.
func (o *planOrigin) renamedKeys(prefix string, keys []string) map[string][]string {
	written := map[string]bool{}
	for _, change := range o.changes {
		written[change.Key] = change.Action != keysync.Delete
	}
	isKept := func(r rune) bool { return document.VariableName("_"+string(r)) == "_"+string(r) }
	renamed := map[string][]string{}
	for _, key := range keys {
		name := strings.TrimPrefix(key, prefix)
		if variable := document.VariableName(name); variable != name && written[o.target+variable] {
			start := name[:max(len(strings.TrimRightFunc(name, isKept)), 1)] // a leading digit is renamed too
			renamed[start] = append(renamed[start], key)
		}
	}
	return renamed
}
