package cli

import (
	"context"
	"crypto/sha256"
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

// Commands note in extended attributes where a file or directory came from, because its contents belong to
// other programs. A file system without such attributes, or a copy of the file, has no notes.
const (
	// originAttribute holds the origin of an export, a rendered file or a pulled directory, as JSON.
	originAttribute = "user.holdfast.origin"
	// pulledAttribute holds the headDigest of a protected file that kv pull has written, and so may delete.
	pulledAttribute = "user.holdfast.pulled"
)

const maxNote = 16 << 10

// fileNote returns an extended attribute of path, or "".
func fileNote(path, attribute string) string {
	var text [maxNote]byte
	n, err := unix.Getxattr(path, attribute, text[:])
	if err != nil {
		return ""
	}
	return string(text[:n])
}

// setFileNote sets an extended attribute if possible. It does not touch a file that has the value already.
func setFileNote(path, attribute, value string) {
	if fileNote(path, attribute) != value {
		_ = unix.Setxattr(path, attribute, []byte(value), 0)
	}
}

// headDigest returns a digest of the start of a file.
func headDigest(path string) string { return fmt.Sprintf("%x", sha256.Sum256(cliutil.FileHead(path))) }

// originAt returns the origin of the file or directory at path, which is zero if none is recorded.
func originAt(path string) (o origin) {
	_ = json.Unmarshal([]byte(fileNote(path, originAttribute)), &o)
	return o
}

// originOf is like originAt for an open file, which may be nil.
func originOf(f *os.File) (o origin) {
	var text [maxNote]byte
	n, _ := unix.Fgetxattr(int(f.Fd()), originAttribute, text[:])
	_ = json.Unmarshal(text[:max(n, 0)], &o)
	return o
}

func (o origin) encode() []byte {
	text, _ := json.Marshal(o) // All of its types can be encoded.
	return text
}

func (o origin) writeAt(path string) {
	setFileNote(path, originAttribute, string(o.encode()))
}

func (o origin) writeTo(f *os.File) {
	_ = unix.Fsetxattr(int(f.Fd()), originAttribute, o.encode(), 0)
}

// originRecorder returns a function that adds the ACL mode of c's cluster to an origin, and records it at
// path. If path is "-", it uses the file to which standard output is redirected, if there is one.
func originRecorder(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, path string) func(origin) {
	write := func(o origin) { o.writeAt(path) }
	if path == "-" {
		out, _ := cliutil.DataOutput(cmd).(*os.File)
		if info, err := out.Stat(); err != nil || !info.Mode().IsRegular() {
			return func(origin) {}
		}
		write = func(o origin) { o.writeTo(out) }
	}
	last, asked := originAt(path), "" // A watch asks each cluster for its mode only once.
	return func(o origin) {
		if o.Cluster == last.Cluster && o.Prefix == last.Prefix {
			o.Mode, o.Pruned = last.Mode, last.Pruned
		}
		if o.Cluster != asked {
			o.Mode = sourceMode(cmd, conn, c, o.Mode)
		}
		o.Site = c.RootSite()
		last, asked = o, o.Cluster
		write(o)
	}
}

// sourceMode returns the ACL mode of c's cluster. If that cannot be read, it falls back to known, and assumes
// the strictest mode if the command has a token. It never fails, because a site that is cut off must be able to export.
func sourceMode(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, known command.ACLMode) command.ACLMode {
	ctx, cancel := context.WithTimeout(cmd.Context(), adviceTimeout)
	defer cancel()
	switch mode, _, err := c.ACLMode(ctx); {
	case err == nil && mode.Valid():
		return mode
	case errors.Is(err, command.ErrForbidden), conn.Authenticates():
		return command.ACLDeny
	default:
		return known
	}
}

// exportOrigin returns the origin that an export file records.
func exportOrigin(f *os.File) origin {
	return originOf(f).withFirstRecord(io.NewSectionReader(f, 0, math.MaxInt64))
}

// withFirstRecord adds the parts of an origin that the records of an export carry.
func (o origin) withFirstRecord(export io.Reader) origin {
	text, _ := cliutil.DecodeText(export)
	records := json.NewDecoder(text)
	if isArray, _ := beginsArray(text); isArray {
		_, _ = records.Token()
	}
	var first exportRecord
	_ = records.Decode(&first) // The reader of the keys reports a malformed file.
	o.Partial, o.Mode = first.Partial, o.Mode.AtLeast(first.Mode)
	return o
}
