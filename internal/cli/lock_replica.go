package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// replicaWait limits how long other clients wait for a lock whose holder's node is behind.
const replicaWait = time.Minute

// awaitReplica waits until c's node has applied the acquisition of l. Until then, the command's reads at
// that node could miss the writes of the previous holder. It returns the node's address if it has caught up.
func awaitReplica(cmd *cobra.Command, c *client.Client, l *client.Lock) (address string, err error) {
	const hazard = "has not caught up with the lock, so reads there may miss the writes of the previous holder"
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for began, noted := time.Now(), false; ; {
		_, meta, err := c.Get(cmd.Context(), l.Key, client.Stale())
		switch {
		case cmd.Context().Err() != nil || l.Context().Err() != nil:
			return "", errors.Join(context.Cause(cmd.Context()), context.Cause(l.Context()))
		case err != nil && !errors.Is(err, command.ErrKeyNotFound):
			if !guard.IsUnreadable(err) {
				cliutil.Warner(cmd)(fmt.Sprintf("cannot check whether the node has the writes of the previous holder, so read with --consistent: %v", err))
			}
			return "", nil
		case max(meta.Index, meta.Applied) >= l.Fence:
			return meta.Address, nil
		case time.Since(began) > replicaWait:
			return "", cliutil.WarnOrRefuse(cmd.ErrOrStderr(), problem.New("use another node, or read with --consistent", "%s %s", meta.Address, hazard))
		case time.Since(began) > time.Second && !noted:
			noted = true
			fmt.Fprintf(cmd.ErrOrStderr(), "note: waiting, because %s %s\n", meta.Address, hazard)
		}
		backoff.Wait(cmd.Context())
	}
}

// lockEnvironment returns the variables that make a lock's command use the keys of the same site as c, and
// try the node at address first.
func lockEnvironment(c *client.Client, address string) (env []string) {
	if site := c.RootSite(); site != "" {
		env = append(env, cliutil.EnvName("root-site")+"="+site)
	}
	name := cliutil.EnvName("http-addr")
	all := strings.Split(os.Getenv(name), ",")
	if i := slices.IndexFunc(all, func(a string) bool { return path.Base(strings.TrimSpace(a)) == path.Base(address) }); i > 0 && address != "" {
		env = append(env, name+"="+strings.Join(slices.Concat(all[i:], all[:i]), ","))
	}
	return env
}
