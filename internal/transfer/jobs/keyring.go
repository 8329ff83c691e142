package jobs

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// Credentials are replicated encrypted, with AES-GCM. The keys never enter the log, so no archive, journal or backup has
// them: each lies in a file that only the node's user reads, and members fetch those they lack from each other.
const (
	keyFilePrefix = ".job-key-"
	keyBytes      = 32
)

// sealed is the credentials of a job's endpoints, encrypted.
type sealed struct {
	// Key is the beginning of the key's hash.
	Key  keyID
	Data []byte
}

type keyID []byte

func idOf(key []byte) keyID {
	sum := sha256.Sum256(key)
	return sum[:12]
}

func (id keyID) matches(key []byte) bool { return len(key) == keyBytes && slices.Equal(idOf(key), id) }

var errNoKey = errors.New("no member that answers has the key of the job's credentials: give them again with holdfast jobs resume")

type keyring struct {
	dir string
	// fetch asks the other members; nil when none has the key.
	fetch func(context.Context, keyID) []byte
}

func (k *keyring) path(id keyID) string {
	return filepath.Join(k.dir, keyFilePrefix+hex.EncodeToString(id))
}

// load returns a key that this node has; nil for others.
func (k *keyring) load(id keyID) []byte {
	if key, err := os.ReadFile(k.path(id)); err == nil && id.matches(key) {
		return key
	}
	return nil
}

// save keeps a key durably. A file that was cut short does not fit its name, and counts as none.
func (k *keyring) save(key []byte) error {
	f, err := os.OpenFile(k.path(idOf(key)), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(key)
	if err := cmp.Or(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return atomicfile.Sync(k.dir)
}

// get returns a key, which it fetches if it has to.
func (k *keyring) get(ctx context.Context, id keyID) ([]byte, error) {
	if key := k.load(id); key != nil {
		return key, nil
	}
	if key := k.fetch(ctx, id); key != nil {
		return key, k.save(key)
	}
	return nil, errNoKey
}

// anyKey returns one that this node has, or a new one.
func (k *keyring) anyKey() ([]byte, error) {
	files, err := os.ReadDir(k.dir)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if digits, ok := strings.CutPrefix(f.Name(), keyFilePrefix); ok {
			id, _ := hex.DecodeString(digits)
			if key := k.load(id); key != nil {
				return key, nil
			}
		}
	}
	key := make([]byte, keyBytes)
	rand.Read(key)
	return key, k.save(key)
}

func cipherOf(key []byte) cipher.AEAD {
	block, err := aes.NewCipher(key)
	if err != nil {
		panic(err) // keys have keyBytes
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // the block is one of AES
	}
	return aead
}

// destinations are authenticated with the credentials, so that these open for no other servers.
func (r *record) destinations() (b []byte) {
	for _, e := range endpoints(&r.Spec) {
		b = append(b, strings.Join(e.Addresses, ",")+"\n"...)
	}
	return b
}

// seal gives a record the credentials of its endpoints, in their order.
func (k *keyring) seal(r *record, credentials []command.Credentials) error {
	if !slices.ContainsFunc(credentials, isSet) {
		return nil
	}
	key, err := k.anyKey()
	if err == nil {
		r.Credentials = sealed{idOf(key), cipherOf(key).Seal(nil, nil, mustJSON(credentials), r.destinations())}
	}
	return err
}

func isSet(c command.Credentials) bool { return c != command.Credentials{} }

// open is the inverse of seal. With an error the credentials are all empty.
func (k *keyring) open(ctx context.Context, r *record) ([]command.Credentials, error) {
	credentials := make([]command.Credentials, 1+len(r.Spec.To))
	if r.Credentials.Key == nil {
		return credentials, nil
	}
	key, err := k.get(ctx, r.Credentials.Key)
	if err != nil {
		return credentials, err
	}
	plain, err := cipherOf(key).Open(nil, nil, r.Credentials.Data, r.destinations())
	if err == nil {
		err = json.Unmarshal(plain, &credentials)
	}
	return credentials, err
}
