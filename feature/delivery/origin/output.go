package origin

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// KeyAttribute holds the KeyNote of a file in a pulled directory, as JSON.
const KeyAttribute = "user.holdfast.key"

// KeyNote names the key that a file was last known to equal. The origin of its directory describes only the latest pull.
type KeyNote struct {
	Cluster, Prefix, Name, Digest string
	Mode                          command.ACLMode `json:",omitzero"`
}

// KeyNoteAt returns the note that Record.NoteKey has left on a file, if any.
func KeyNoteAt(path string) (n KeyNote) {
	_ = json.Unmarshal([]byte(FileNote(path, KeyAttribute)), &n)
	return n
}

// NoteKey records that the file for r, in the directory dir that has the origin o, holds r's value.
func (o Record) NoteKey(dir string, r command.Record) {
	if name, ok := strings.CutPrefix(r.Key, o.Prefix); ok {
		text, _ := json.Marshal(KeyNote{o.Cluster, o.Prefix, name, ContentDigest(r.Value), o.Mode})
		if info, err := os.Lstat(filepath.Join(dir, name)); err == nil && info.Mode().IsRegular() {
			SetFileNote(filepath.Join(dir, name), KeyAttribute, string(text))
		}
	}
}

// ContentDigest returns a short digest of a file's contents.
func ContentDigest(contents []byte) string {
	return fmt.Sprintf("%.12x", sha256.Sum256(contents))
}

// RegularContents returns the contents of path, or nil unless it is a readable regular file of at most MaxDocument bytes.
func RegularContents(path string) (contents []byte) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() <= MaxDocument {
		contents, _ = os.ReadFile(path)
	}
	return contents
}

// MaxDocument is the size of the largest file that kv load reads.
const MaxDocument = 32 << 20

// OfValue returns the origin of a file that becomes a single value. For a pulled file, Prefix is its whole key.
func OfValue(path string) Record {
	if n := KeyNoteAt(path); n.Name != "" {
		return Record{Cluster: n.Cluster, Mode: n.Mode, Prefix: n.Prefix + n.Name}
	}
	return At(path)
}
