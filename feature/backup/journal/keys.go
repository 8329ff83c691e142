package journal

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrNoKey is returned when files are intact but encrypted, and the reader has no key that decrypts
// them.
var ErrNoKey = errors.New("the files are encrypted")

// ErrWrongKey is returned when the reader has keys but none of them matches. It wraps ErrNoKey.
var ErrWrongKey = fmt.Errorf("%w for a key that is not in the identity file", ErrNoKey)

// Recipients are the age public keys that files are encrypted for. If the list is empty, files are
// not encrypted.
type Recipients []age.Recipient

// Identities are the age secret keys that a reader decrypts files with.
type Identities []age.Identity

// ParseRecipients parses age public keys. Its error never includes a key, because the user may have
// passed a secret key by mistake.
func ParseRecipients(keys []string) (all Recipients, err error) {
	for i, key := range keys {
		//lint:ignore SA1019 Existing backups have X25519 recipients, which age.ParsePostQuantumRecipients rejects.
		r, err := age.ParseRecipients(strings.NewReader(strings.TrimSpace(key)))
		if err != nil || len(r) != 1 || strings.Contains(key, "#") {
			return nil, fmt.Errorf("recipient %d is not an age public key, which starts with age1", i+1)
		}
		all = append(all, r[0])
	}
	return all, nil
}

// ReadIdentities reads a file of secret keys in the format of age-keygen. It returns no keys if
// path is empty. Its error never includes the file's contents.
func ReadIdentities(path string) (Identities, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(transform.NewReader(io.LimitReader(f, 1<<20), unicode.BOMOverride(unicode.UTF8.NewDecoder())))
	if err != nil {
		return nil, err
	}
	var lines strings.Builder
	for line := range strings.Lines(string(text)) {
		lines.WriteString(strings.ToUpper(strings.TrimSpace(line)) + "\n")
	}
	all, err := age.ParseIdentities(strings.NewReader(lines.String()))
	if err != nil {
		return nil, fmt.Errorf("%s is not an age identity file: every line must start with AGE-SECRET-KEY- or #", path)
	}
	return all, nil
}

// CheckIdentity returns an error if the identity file cannot decrypt the files that c writes. It ignores an
// unreadable file, which may exist only on another host, and which Open's callers report.
func (c *Config) CheckIdentity() error {
	ids, _ := ReadIdentities(c.IdentityFile)
	if len(ids) == 0 || len(c.Recipients) == 0 {
		return nil
	}
	var probe bytes.Buffer
	if _, err := c.Recipients.encrypt(&probe); err != nil { // writes the header, which is enough
		return err
	}
	if _, err := ids.decrypt(&probe); err != nil {
		return fmt.Errorf("the identity file %s has no secret key for any of the recipients, so it cannot restore new changes", c.IdentityFile)
	}
	return nil
}

// HasEncrypted reports whether any file is encrypted.
func (c *Catalog) HasEncrypted() bool {
	for i := range c.files {
		if c.files[i].Encrypted {
			return true
		}
	}
	return false
}

// EncryptedSince returns the time of the first base that follows all unencrypted files, or now if that
// base is still to be written. It returns the zero time if all files are encrypted.
func (c *Catalog) EncryptedSince(now time.Time) time.Time {
	var last *File
	for i := range c.files {
		if f := &c.files[i]; f.hasChanges() && !f.Encrypted && (last == nil || f.compareEnd(last) > 0) {
			last = f
		}
	}
	if last == nil {
		return time.Time{}
	}
	for _, s := range c.Spans {
		for _, base := range s.Bases {
			if base.Encrypted && base.compareEnd(last) > 0 {
				return base.To.Time
			}
		}
	}
	return now
}

// NewKey generates a post-quantum age key pair.
func NewKey() (secret, public string, err error) {
	id, err := age.GenerateHybridIdentity()
	if err != nil {
		return "", "", err
	}
	return id.String(), id.Recipient().String(), nil
}

// PublicKeyOf returns the public key of a secret age key, or "" if that is invalid.
func PublicKeyOf(secret string) string {
	if id, err := age.ParseHybridIdentity(secret); err == nil {
		return id.Recipient().String()
	}
	// Existing backups have X25519 keys.
	if id, err := age.ParseX25519Identity(secret); err == nil {
		return id.Recipient().String()
	}
	return ""
}

// markerName returns the name of the marker file which records that base is encrypted for exactly
// these keys.
func (r Recipients) markerName(base *File) string {
	sum := sha256.Sum256([]byte(strings.Join(r.sorted(), "\n") + "\n"))
	return base.as(fmt.Sprintf("%s%x", markerRecipients, sum[:4]))
}

func (r Recipients) sorted() (keys []string) {
	for _, key := range r {
		keys = append(keys, fmt.Sprint(key))
	}
	slices.Sort(keys)
	return keys
}

func (r Recipients) encrypt(w io.Writer) (io.WriteCloser, error) {
	if len(r) == 0 {
		return plain{w}, nil
	}
	mixable := make([]age.Recipient, len(r))
	for i, key := range r {
		mixable[i] = unlabelled{key}
	}
	return age.Encrypt(w, mixable...)
}

// unlabelled hides the label with which age keeps a post-quantum key apart from an X25519 key. A backup that has
// the older kind must be able to get a second key.
type unlabelled struct{ age.Recipient }

type plain struct{ io.Writer }

func (plain) Close() error { return nil }

func (ids Identities) decrypt(r io.Reader) (io.Reader, error) {
	if len(ids) == 0 {
		return nil, ErrNoKey
	}
	r, err := age.Decrypt(r, ids...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		err = ErrWrongKey
	}
	return r, err
}

// Decrypt returns the plaintext of a single file, such as a base. A file that is not encrypted is
// returned unchanged.
func (ids Identities) Decrypt(r io.Reader) (io.Reader, error) {
	const magic = "age-encryption.org/"
	buffered := bufio.NewReader(r)
	if head, _ := buffered.Peek(len(magic)); string(head) != magic { // the next read repeats a read error
		return buffered, nil
	}
	return ids.decrypt(buffered)
}
