package devcluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// TokenFile has the secret of a token that may do everything.
func (c Config) TokenFile() string { return filepath.Join(c.Dir, "acl-token") }

// prepareToken returns that secret, and draws it if there is none.
func (c Config) prepareToken() (string, error) {
	b, err := os.ReadFile(c.TokenFile())
	if errors.Is(err, os.ErrNotExist) {
		var id [16]byte
		_, _ = rand.Read(id[:]) // never fails
		b = fmt.Appendf(nil, "%x-%x-%x-%x-%x\n", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
		err = os.WriteFile(c.TokenFile(), b, 0o600)
	}
	if err != nil {
		return "", problem.File(c.TokenFile(), err)
	}
	return strings.TrimSpace(string(b)), nil
}

// bootstrapPause is between two tries to make the first token.
const bootstrapPause = 100 * time.Millisecond

// makeToken has the cluster take the token as its first, once there is a leader. It ends with that, or with the cluster.
func (c *Cluster) makeToken(n Node) {
	for c.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(c.ctx, lookTimeout)
		_, _, err := c.clients[n.Name].BootstrapACL(ctx, c.token)
		cancel()
		var refused *client.Error
		if err == nil || errors.As(err, &refused) && refused.Code == "forbidden" { // it has one, from an earlier run
			return
		}
		select {
		case <-time.After(bootstrapPause):
		case <-c.ctx.Done():
		}
	}
}
