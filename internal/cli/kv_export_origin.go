package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// These extended attributes hold the ID and the ACL mode of the cluster from which a file was exported.
// The contents cannot hold them, because they have Consul's format, and scripts compare those of two clusters.
const (
	originAttribute = "user.holdfast.cluster"
	modeAttribute   = "user.holdfast.acl-mode"
)

// exportRecord is a record of an export file.
type exportRecord struct {
	client.Pair
	// Partial is origin.partial. Every record has it, because the format has no header.
	Partial bool `json:"partial,omitempty"`
}

// recordExportOrigin notes the origin of an export, if it went to a file system with extended attributes.
func recordExportOrigin(cmd *cobra.Command, c *client.Client, path, cluster string) {
	set := func(name, value string) error { return unix.Setxattr(path, name, []byte(value), 0) }
	if path == "-" {
		out, ok := cmd.OutOrStdout().(*os.File)
		if !ok {
			return
		}
		set = func(name, value string) error { return unix.Fsetxattr(int(out.Fd()), name, []byte(value), 0) }
	}
	if set(originAttribute, cluster) != nil || cluster == "" {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), adviceTimeout)
	defer cancel()
	mode, _, err := c.ACLMode(ctx)
	if errors.Is(err, command.ErrForbidden) { // The mode is at least this strict.
		mode = command.ACLAllow
	}
	_ = set(modeAttribute, string(mode))
}

// exportOrigin returns the origin that an export file records.
func exportOrigin(f *os.File) origin {
	get := func(name string) string {
		var value [128]byte
		n, _ := unix.Fgetxattr(int(f.Fd()), name, value[:])
		return string(value[:max(n, 0)])
	}
	text, _ := cliutil.DecodeText(io.NewSectionReader(f, 0, math.MaxInt64))
	records := json.NewDecoder(text)
	if isArray, _ := beginsArray(text); isArray {
		_, _ = records.Token()
	}
	var first exportRecord
	_ = records.Decode(&first) // The reader of the keys reports a malformed file.
	return origin{cluster: get(originAttribute), mode: command.ACLMode(get(modeAttribute)), partial: first.Partial}
}

// omitsKeys reports whether an export of prefix succeeds only because of --partial or --held.
func omitsKeys(cmd *cobra.Command, c *client.Client, reads readFlags, prefix string) (bool, error) {
	if !reads.held && !allSet(cmd, "partial") {
		return false, nil
	}
	reads.held = false
	opts, err := reads.options(cmd)
	if err == nil {
		_, err = c.Export(cmd.Context(), prefix, func(client.Pair) error { return errEnough }, opts...)
	}
	if omits := errors.Is(err, command.ErrForbidden) || errors.Is(err, command.ErrOutsideSubset); omits || errors.Is(err, errEnough) {
		return omits, nil
	}
	return false, err
}

// checkExportOrigin requires --force to replace an export of another cluster, or a complete export with a partial one.
func checkExportOrigin(cmd *cobra.Command, path string, next origin) error {
	if !fileHasKeys(path) {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	var hazard string
	switch previous := exportOrigin(f); {
	case next.partial && !previous.partial:
		hazard = fmt.Sprintf("this export omits some keys, but the previous %s is not marked as partial", path)
	case previous.cluster == "" || previous.cluster == next.cluster:
		return nil
	case next.cluster == "":
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, and this node is too old to name its cluster", path, previous.cluster)
	default:
		hazard = fmt.Sprintf("the previous %s is an export of cluster %s, but this is cluster %s", path, previous.cluster, next.cluster)
	}
	return cliutil.Guard(cmd, "force", hazard, "check the address, the token and the file name")
}
