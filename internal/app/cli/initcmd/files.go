package initcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/holdfast-db/holdfast/internal/app/cli/cliutil"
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

// adminEnv returns the text of adminFile. dir must be absolute, because sh does not tell a sourced file its path.
func adminEnv(dir, token string, voters []node) string {
	var addresses []string
	for _, v := range voters {
		addresses = append(addresses, "https://"+v.Client())
	}
	return fmt.Sprintf(`# Load this file into your shell with the . command. Its token has all rights.
export HOLDFAST_HTTP_ADDR='%s'
export HOLDFAST_TOKEN=%s
export HOLDFAST_STRICT=1
# Change this path if you move the directory.
export HOLDFAST_CA_FILE=%s
`, strings.Join(addresses, ","), token, cliutil.ShellQuote(filepath.Join(dir, caFile)))
}

// addAdminAddress appends an address to those in dir's adminFile, unless the operator keeps that file elsewhere.
func addAdminAddress(dir, address string) error {
	path, err := filepath.EvalSymlinks(filepath.Join(dir, adminFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	text, readErr := os.ReadFile(path)
	listed := adminSetting(text, "http-addr")
	if listed == "" || slices.Contains(strings.Split(listed, ","), address) {
		return cmp.Or(err, readErr)
	}
	return atomicfile.Write(path, path+".tmp", []byte(strings.ReplaceAll(string(text), listed, listed+","+address)), 0o600)
}

// adminSetting returns the value that the text of adminFile exports for a flag, or "".
func adminSetting(text []byte, flag string) (value string) {
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, "export "+cliutil.EnvName(flag)+"="); ok {
			value = strings.Trim(strings.TrimSpace(rest), `'"`)
		}
	}
	return value
}
