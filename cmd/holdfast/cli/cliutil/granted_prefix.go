package cliutil

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// CheckGrantedPrefix refuses to grant a prefix such as "app", which also covers "app-secrets/". It accepts the name of a key
// with which no other key begins.
func CheckGrantedPrefix(cmd *cobra.Command, c *client.Client, prefix, override string) error {
	if prefix == "" || strings.HasSuffix(prefix, "/") {
		return nil
	}
	keys, _, _ := c.Keys(cmd.Context(), prefix, "/", client.Consistent(), client.Limit(3))
	if slices.Equal(keys, []string{prefix}) || slices.Equal(keys, []string{prefix, prefix + "/"}) {
		return nil
	}
	return problem.New(fmt.Sprintf("write %q, or %s", prefix+"/", override),
		"the prefix %q does not end with a slash, so it also covers keys such as %q", prefix, prefix+"2/key")
}
