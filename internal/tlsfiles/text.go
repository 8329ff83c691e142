package tlsfiles

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// ReadText reads a text file and returns it as UTF-8. It removes a byte order mark and converts
// UTF-16, which some editors write.
func ReadText(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	return text, err
}

// RereadToken returns the secret in a token file that was read before, or "" unless the file holds a whole one.
func RereadToken(path string) string {
	text, _ := reread(path, nil) // The caller keeps the earlier secret.
	secret := strings.TrimSpace(string(text))
	id, site, named := strings.Cut(secret, "@")
	if command.ParseUUID(id) == (command.UUID{}) || (named && !siterules.NamePattern.MatchString(site)) {
		return ""
	}
	return secret
}

// reread is like ReadText for a file that was read before. For a pipe, which can be read only once, it returns previous.
func reread(path string, previous []byte) ([]byte, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return previous, nil
	}
	return ReadText(path)
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// CheckPEM fails if a bundle has a truncated or malformed block. pem.Decode skips such a block, and skipping a
// revocation list would make revoked certificates valid again.
func CheckPEM(bundle []byte) error {
	const begin, end = "-----BEGIN", "-----END"
	var blocks, begins, ends int
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		blocks++
	}
	for line := range bytes.Lines(bundle) {
		if !bytes.HasPrefix(bytes.TrimSpace(line), []byte("#")) {
			begins += bytes.Count(line, []byte(begin))
			ends += bytes.Count(line, []byte(end))
		}
	}
	if last := bundle[bytes.LastIndexByte(bundle, '\n')+1:]; len(last) > 0 && len(last) < len(begin) && bytes.HasPrefix([]byte(begin), last) {
		begins++
	}
	if found := max(begins, ends); found > blocks {
		return fmt.Errorf("only %d of its %d PEM blocks can be read: the file is truncated or malformed", blocks, found)
	}
	return nil
}
