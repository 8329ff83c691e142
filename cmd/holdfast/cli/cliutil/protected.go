package cliutil

import (
	"bytes"
	"path/filepath"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/sniff"
)

// signatureSize is the number of bytes at the start of a file that identify its kind.
const signatureSize = 8 << 10

// protectedFile is a kind of file that is secret, or may be the only copy of its data.
type protectedFile struct {
	name string // completes "FILE looks like ..."
	// matches reports whether a file that starts with head is of this kind.
	matches func(head []byte) bool
	// accepts reports whether an output that starts with head may replace such a file. If it is nil, no output may.
	accepts func(head []byte) bool
	// common is true if applications also keep such data in keys, unless the file's name matches telltale.
	common   bool
	telltale *regexp.Regexp
	// token is true for a credential that can be issued again, and that kv pull may have delivered.
	token bool
	// irreplaceable is true if the file is still needed after a newer one of its kind exists.
	irreplaceable bool
	// scratch is true if scripts may reuse such a file for another output, so keepFile decides whether it is replaced.
	scratch bool
	// storable is true if such a file is safe in a key, or has an origin that tells where it is.
	storable bool
}

const uuidPattern = `[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`

var (
	isBareToken = onlyLinesOf(uuidPattern + `(@[\w.-]+)?`).Match
	isTokenJSON = regexp.MustCompile(`^\s*\{[^{]*"AccessorID":[^{]*"SecretID":\s*"` + uuidPattern).Match
	tokenName   = regexp.MustCompile(`(?i)tok|secret|cred|acl|admin|root|bootstrap|management`)
)

// protectedFiles serves all commands that upload, replace or delete files. The first match counts.
var protectedFiles = []protectedFile{
	{name: "the secret key of a backup", matches: isAgeKey, irreplaceable: true},
	{name: "a join token", token: true, matches: onlyLinesOf(`hfjoin_\S+`).Match},
	{name: "a cluster secret", matches: isClusterSecret, accepts: isClusterSecret},
	{name: "a saved token", token: true, matches: regexp.MustCompile(`(?m)^Accessor(ID:)? +\S+\s+Secret(ID:)? +` + uuidPattern).Match},
	{name: "a saved token", token: true, matches: isTokenJSON, accepts: isTokenJSON},
	{name: "a saved token", token: true, matches: isBareToken, accepts: isBareToken, common: true, telltale: tokenName},
	{
		name: "a saved token", token: true, matches: onlyLinesOf(`(export )?(HOLDFAST|CONSUL)_\w*TOKEN=\S+`).Match,
		accepts: regexp.MustCompile(`^\w+=`).Match, common: true, telltale: tokenName,
	},
	{name: "a private key", matches: regexp.MustCompile(`^\s*-----BEGIN [A-Z ]*PRIVATE KEY-----`).Match, common: true},
	{name: "a node's database or an etcd snapshot", matches: isBolt, irreplaceable: true},
	{name: "a snapshot file", scratch: true, matches: sniff.IsSnapshot, accepts: isGzip, irreplaceable: true},
	{name: "a compressed file", scratch: true, matches: isGzip, accepts: isGzip, common: true},
	{name: "an encrypted file", storable: true, scratch: true, matches: sniff.IsEncrypted},
	{name: "a set-aside file", matches: regexp.MustCompile(`^\{"revision":\d+,"at":`).Match, irreplaceable: true},
	{name: journalFile.name, matches: regexp.MustCompile(`^\{\s*"Format": \d+,\s*"Cluster": ".*",\s*"Writer":`).Match, irreplaceable: true},
	{
		name:     "a key export",
		storable: true,
		scratch:  true,
		matches:  regexp.MustCompile(`^\[?\s*\{"key":".*","flags":`).Match,
		accepts:  regexp.MustCompile(`^\[?\s*(\{"key":|\]|$)`).Match,
	},
}

// recognize returns the kind of a file that starts with head, or nil.
func recognize(head []byte) *protectedFile {
	for i := range protectedFiles {
		if protectedFiles[i].matches(head[:min(len(head), signatureSize)]) {
			return &protectedFiles[i]
		}
	}
	return nil
}

// The bases and segments of a journal are recognized by name, because a base looks like any snapshot file.
var (
	journalFile     = protectedFile{name: "a file of a backup or journal", irreplaceable: true}
	journalFileName = regexp.MustCompile(`-\d{12,}-\d{12,}-\d{8}T.*\.(base|segment)\b`)
)

// recognizeFile returns the kind of the file at path, or nil.
func recognizeFile(path string) *protectedFile {
	if target, err := filepath.EvalSymlinks(path); err == nil && journalFileName.MatchString(filepath.Base(target)) {
		return &journalFile
	}
	return recognize(FileHead(path))
}

// mayBeValue reports whether the file at path may well be ordinary configuration.
func (k *protectedFile) mayBeValue(path string) bool {
	return k.common && (k.telltale == nil || !k.telltale.MatchString(filepath.Base(path)))
}

// StrayKind names the kind of a file that is probably not meant to become a key, or returns "".
func StrayKind(path string, contents []byte) string {
	if kind := recognize(contents); kind != nil && !kind.mayBeValue(path) {
		return kind.name
	}
	return ""
}

// RevealingKind is like StrayKind, but names only the kinds that reveal credentials or a cluster's data to the readers of a key.
func RevealingKind(path string, contents []byte) string {
	if kind := recognize(contents); kind != nil && kind.storable {
		return ""
	}
	return StrayKind(path, contents)
}

func isGzip(head []byte) bool { return bytes.HasPrefix(head, []byte("\x1f\x8b")) }

func isBolt(head []byte) bool { return len(head) >= 20 && string(head[16:20]) == "\xed\xda\x0c\xed" }

const overwriteRemedy = "name another file, or delete this one first"

// checkOverwrite returns an error if an output that starts with head must not replace the file at path.
// For a kind of file that scripts reuse, it returns the result of confirm.
func checkOverwrite(path string, head []byte, confirm func(hazard string) error) error {
	if _, exists := statOutput(path); !exists {
		return nil
	}
	if kind := recognizeFile(path); kind != nil && (kind.accepts == nil || !kind.accepts(head)) {
		if kind.scratch {
			return confirm("the previous " + path + " looks like " + kind.name + ", which this command replaces with another kind of data")
		}
		return problem.New(overwriteRemedy, "%s was not replaced, because it looks like %s", path, kind.name)
	}
	return nil
}

// ReplacesContents reports whether an output to path would replace a file that is not empty.
func ReplacesContents(path string) bool {
	info, exists := statOutput(path)
	return exists && info.Size() > 0
}

// keepFile refuses to destroy a protected file. With --force it allows that, and a dry run only warns.
func keepFile(cmd *cobra.Command, hazard, remedy string) error {
	if AllSet(cmd, "force") {
		return nil
	}
	return Doubt(cmd, problem.New(remedy, "%s", hazard))
}

// CheckReplaceable returns an error if no flag can allow ordinary data to replace the file at path.
func CheckReplaceable(path string) error {
	return checkOverwrite(path, nil, func(string) error { return nil })
}

// CheckStrayFile returns an error if a command that fills a directory must keep a file that it has not written.
// The value next would replace the file, and is nil for a deletion. For a protected file, wasPulled reports
// whether an earlier run wrote it, and whether that result is certain.
func CheckStrayFile(cmd *cobra.Command, path string, next []byte, wasPulled func() (pulled, known bool)) error {
	kind := recognizeFile(path)
	if kind == nil || (kind == recognize(next) && !kind.irreplaceable) {
		return nil
	}
	pulled, known := wasPulled()
	if pulled {
		return nil
	}
	hazard := path + " looks like " + kind.name
	if kind.token || kind.mayBeValue(path) || (!known && !kind.irreplaceable) {
		return keepFile(cmd, hazard, "keep such a file outside the directory, or skip it with --exclude")
	}
	return problem.New("keep such a file outside the directory, or skip it with --exclude", "%s", hazard)
}

// signature keeps the first signatureSize bytes that are written to it.
type signature []byte

func (s *signature) Write(b []byte) (int, error) {
	*s = append(*s, b[:min(len(b), signatureSize-len(*s))]...)
	return len(b), nil
}
