package cliutil

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/client"
)

// MissingBindings describes each of the binding rules that names a role or a policy which does not
// exist. It skips the names that depend on claims.
func MissingBindings(ctx context.Context, c *client.Client, rules ...client.BindingRule) (missing []string, err error) {
	policies, _, err := c.Policies(ctx)
	if err != nil {
		return nil, err
	}
	roles, _, err := c.Roles(ctx)
	if err != nil {
		return nil, err
	}
	exists := map[string]map[string]bool{"policy": {}, "role": {}}
	for _, p := range policies {
		exists["policy"][p.Name] = true
	}
	for _, r := range roles {
		exists["role"][r.Name] = true
	}
	for _, b := range rules {
		if names := exists[b.BindType]; names != nil && !names[b.BindName] && !strings.Contains(b.BindName, "${") {
			missing = append(missing, fmt.Sprintf("a binding rule of auth method %s names the %s %q, which does not exist",
				b.AuthMethod, b.BindType, b.BindName))
		}
	}
	return missing, nil
}
