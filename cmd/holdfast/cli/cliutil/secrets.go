package cliutil

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

var (
	// isSecret matches a cluster secret, a token, a JSON Web Token, a private key, or the output of openssl rand.
	isSecret = regexp.MustCompile(`^\s*([\w-]{43}$|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$|` +
		`eyJ[\w-]+\.eyJ|hfjoin_|AGE-SECRET-KEY-|-----BEGIN |[0-9a-f]{32,}$|[\w+/]{42,}=+$)`).MatchString
	isSecretFlag = regexp.MustCompile(`(secret|token|identity)-file$|(tls|client)-key$`).MatchString
	credentials  = regexp.MustCompile(`^\x{feff}?(#.*\n|\s)*((\w+=)?[\w+/.-]{32,}=*[ \t\r]*(\n|$)(#.*|\s)*)+$`)
)

// MayBeCredential reports whether text consists of long words such as tokens and secrets, which an error must not quote.
func MayBeCredential(text []byte) bool { return credentials.Match(text) }

// checkSecretPath keeps a secret out of the error for a missing file. Errors, logs and support bundles quote such paths.
func checkSecretPath(f *pflag.Flag) error {
	if !isSecretFlag(f.Name) {
		return nil
	}
	for _, path := range FlagValues(f) {
		if _, err := os.Lstat(path); err != nil && isSecret(path) {
			return problem.New("put the secret in a file, and name that file", "--%s seems to hold a secret instead of a path", f.Name)
		}
	}
	return nil
}

// FileHead returns the bytes that identify the kind of a regular file. It returns nil for an unreadable file,
// and for a pipe, which can be read only once.
func FileHead(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	head, _ := io.ReadAll(io.LimitReader(f, 8<<10))
	return head
}

// VisibleSecrets returns a warning for each flag of cmd whose secret is among the arguments of this process.
func VisibleSecrets(cmd *cobra.Command) (warnings []string) {
	for _, f := range []struct{ name, instead string }{
		{"token", EnvName("token")}, {"join-token", EnvName("join-token")},
		{"from-token", "--from-token-file"}, {"to-token", "--to-token-file"},
	} {
		isFlag := func(arg string) bool { return strings.HasPrefix(arg+"=", "--"+f.name+"=") }
		if onCommandLine(cmd.Flags(), f.name) && slices.ContainsFunc(os.Args, isFlag) {
			warnings = append(warnings, fmt.Sprintf("other users of this host can read --%s in the process list; use %s instead", f.name, f.instead))
		}
	}
	return warnings
}

// ProtectOutput prepares standard output for a secret. An empty file, as after a shell redirection, gets
// its atomicfile.RedirectedMode. A file with other contents, such as a log, keeps its mode.
func ProtectOutput(cmd *cobra.Command) {
	f, ok := termsafe.Unwrap(cmd.OutOrStdout()).(*os.File)
	if !ok {
		return
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	mode := info.Mode().Perm()
	exposed := mode&0o044 != 0
	if info.Size() == 0 {
		if next := atomicfile.RedirectedMode(f, info); next == mode || f.Chmod(next) == nil {
			exposed = next&0o004 != 0
		}
	}
	if exposed {
		Warnf(cmd, "other users may be able to read the output file, which has mode %04o; restrict it with chmod 600", mode)
	}
}
