package cliutil

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// CheckGrantedPrefix objects to granting a prefix such as "app", which also covers "app-secrets/". For the name of a key, it only warns.
func CheckGrantedPrefix(cmd *cobra.Command, c *client.Client, prefix, override string) error {
	if prefix == "" || strings.HasSuffix(prefix, "/") {
		return nil
	}
	mistake := problem.New(fmt.Sprintf("write %q, or %s", prefix+"/", override),
		"the prefix %q does not end with a slash, so it also covers keys such as %q", prefix, prefix+"2/key")
	if _, _, err := c.Get(cmd.Context(), prefix, client.Consistent()); err != nil {
		return WarnOrRefuse(cmd.ErrOrStderr(), mistake)
	}
	Warner(cmd)(mistake.Error())
	return nil
}
