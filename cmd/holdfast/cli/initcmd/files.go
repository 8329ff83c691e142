package initcmd

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// The files in the cluster's directory and in those of its nodes.
const (
	adminFile  = "admin.env"
	caFile     = "ca.pem"
	configFile = "holdfast.yaml"
	secretFile = "tls-secret"
)

// file is a file to create, with a relative path.
type file struct{ path, text string }

// checkUnused returns an error, with the given remedy if dir has files, unless createDir can take its place.
func checkUnused(dir, remedy string) error {
	switch entries, err := os.ReadDir(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return problem.File(dir, err)
	case len(entries) > 0:
		return problem.New(remedy, "%s already has files, which are never replaced", dir)
	}
	target, _ := os.Stat(dir)
	if current, _ := os.Stat("."); os.SameFile(target, current) {
		return problem.New("name a new directory, such as cluster", "%s is the working directory", dir)
	}
	return nil
}

// createDir creates a private directory with all of the files, or not at all.
func createDir(dir string, files []file) error {
	parent := filepath.Dir(dir)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return problem.File(parent, err)
	}
	tmp, err := os.MkdirTemp(parent, ".holdfast-init-")
	if err != nil {
		return problem.File(parent, err)
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	for _, f := range files {
		path := filepath.Join(tmp, f.path)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(path), 0o700), cliutil.CreateSecretFile(path, f.text), atomicfile.Sync(filepath.Dir(path))); err != nil {
			return err
		}
	}
	if err := atomicfile.Sync(tmp); err != nil {
		return err
	}
	// Unlike os.Rename, the system call replaces an empty directory. It fails if dir has files.
	if err := syscall.Rename(tmp, dir); err != nil {
		return problem.New("name a directory that does not exist yet", "cannot create %s: %w", dir, err)
	}
	return atomicfile.Sync(parent)
}

// replaceFiles writes private files into an existing directory, each of them atomically.
func replaceFiles(dir string, files ...file) error {
	for _, f := range files {
		path := filepath.Join(dir, f.path)
		if err := atomicfile.Write(path, path+".tmp", []byte(f.text), 0o600); err != nil {
			return problem.File(path, err)
		}
	}
	return nil
}
