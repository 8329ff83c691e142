package devcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
	"uuid"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// TokenFile returns the path of the file that holds the management token's secret.
func (c Config) TokenFile() string { return filepath.Join(c.Dir, "acl-token") }

// prepareToken returns the management token's secret, and generates it if there is none.
func (c Config) prepareToken() (string, error) {
	b, err := os.ReadFile(c.TokenFile())
	if errors.Is(err, os.ErrNotExist) {
		b = fmt.Appendln(nil, uuid.NewV4())
		err = os.WriteFile(c.TokenFile(), b, 0o600)
	}
	if err != nil {
		return "", problem.File(c.TokenFile(), err)
	}
	return strings.TrimSpace(string(b)), nil
}

// bootstrapPause is the time between attempts to bootstrap ACLs.
const bootstrapPause = 100 * time.Millisecond

// bootstrapACL registers c.token as the cluster's first token, retrying until there is a leader or
// the cluster is closed.
func (c *Cluster) bootstrapACL(n Node) {
	for c.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(c.ctx, pollTimeout)
		_, _, err := c.clients[n.Name].BootstrapACL(ctx, c.token)
		cancel()
		if refused, ok := errors.AsType[*client.Error](err); err == nil || (ok && refused.Code == "forbidden") { // already bootstrapped in an earlier run
			return
		}
		retry.Sleep(c.ctx, bootstrapPause)
	}
}
