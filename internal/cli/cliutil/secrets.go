package cliutil

import (
	"io"
	"os"
	"regexp"

	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

var (
	isAgeKey = regexp.MustCompile(`^(#.*\n|\s)*AGE-SECRET-KEY-`).Match
	// A generated cluster secret is 32 bytes in base64, so its last character has only four bits.
	isClusterSecret = onlyLinesOf(`[\w-]{42}[AEIMQUYcgkosw048]`).Match
	// isOtherSecret matches a token, a JSON Web Token, a private key, or the output of openssl rand.
	isOtherSecret = regexp.MustCompile(`^\s*(` + uuidPattern + `$|eyJ[\w-]+\.eyJ|hfjoin_|-----BEGIN |[0-9a-f]{32,}$|[\w+/]{42,}=+$)`).MatchString
	isSecretFlag  = regexp.MustCompile(`(secret|token|identity)-file$|(tls|client)-key$`).MatchString
	credentials   = onlyLinesOf(`(\w+=)?[\w+/.-]{32,}=*`)
)

// onlyLinesOf matches a text in which every line matches pattern, apart from comments and empty lines.
func onlyLinesOf(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`^\x{feff}?(#.*\n|\s)*(` + pattern + `[ \t\r]*(\n|$)(#.*|\s)*)+$`)
}

// MayBeCredential reports whether text consists of long words such as tokens and secrets, which an error must not quote.
func MayBeCredential(text []byte) bool { return credentials.Match(text) }

// SecretKind names the secret that a file's contents look like, or returns "". It knows the secrets that
// give access to all of a cluster's data.
func SecretKind(text []byte) string {
	if isAgeKey(text) || isClusterSecret(text) {
		return StrayKind("", text)
	}
	return ""
}

// checkSecretPath rejects a secret in a flag that names the file with that secret. Errors, logs and support bundles quote such paths.
func checkSecretPath(f *pflag.Flag) error {
	if !isSecretFlag(f.Name) {
		return nil
	}
	for _, path := range FlagValues(f) {
		if _, err := os.Lstat(path); err != nil && (SecretKind([]byte(path)) != "" || isOtherSecret(path)) {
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
	head, _ := io.ReadAll(io.LimitReader(f, signatureSize))
	return head
}
