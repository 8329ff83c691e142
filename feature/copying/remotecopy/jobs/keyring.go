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
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Job credentials are encrypted with AES-GCM before they are replicated. The encryption keys never
// enter the Raft log, so no snapshot file, journal or backup contains them. Each key is stored in a
// file that only the node's user can read, and members fetch missing keys from each other.
const (
	keyFilePrefix = ".job-key-"
	keyBytes      = 32
)

// sealed holds the encrypted credentials of a job's endpoints.
type sealed struct {
	// Key identifies the encryption key by a prefix of its hash.
	Key  keyID
	Data []byte
}

type keyID []byte

func idOf(key []byte) keyID {
	sum := sha256.Sum256(key)
	return sum[:12]
}

func (id keyID) matches(key []byte) bool { return len(key) == keyBytes && slices.Equal(idOf(key), id) }

var errNoKey = errors.New("no reachable member has the key that decrypts the job's credentials: provide the credentials again with holdfast copy jobs resume")

type keyring struct {
	dir string
	// fetch requests a key from the other members. It returns nil if none of them has the key.
	fetch func(context.Context, keyID) []byte
}

func (k *keyring) path(id keyID) string {
	return filepath.Join(k.dir, keyFilePrefix+hex.EncodeToString(id))
}

// load returns the key with the given ID from this node's disk, or nil if the node does not have
// it.
func (k *keyring) load(id keyID) []byte {
	if key, err := os.ReadFile(k.path(id)); err == nil && id.matches(key) {
		return key
	}
	return nil
}

// save stores a key durably. The write need not be atomic, because a truncated file does not match
// the hash in its name and load ignores it.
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

// get returns the key with the given ID, and fetches it from another member if necessary.
func (k *keyring) get(ctx context.Context, id keyID) ([]byte, error) {
	if key := k.load(id); key != nil {
		return key, nil
	}
	if key := k.fetch(ctx, id); key != nil {
		return key, k.save(key)
	}
	return nil, errNoKey
}

// anyKey returns any key that this node has. It generates and saves a key if the node has none.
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
		panic(err) // keys always have a valid length
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // GCM always accepts an AES block
	}
	return aead
}

// destinations returns the addresses of the job's endpoints. They are the additional authenticated
// data for the credentials, so the credentials cannot be decrypted for use with other servers.
func (r *record) destinations() (b []byte) {
	for _, e := range endpoints(&r.Spec) {
		b = append(b, strings.Join(e.Addresses, ",")+"\n"...)
	}
	return b
}

// seal encrypts credentials, which has one element for each endpoint in order, and stores the
// result in r.
func (k *keyring) seal(r *record, credentials []command.Credentials) error {
	if !slices.ContainsFunc(credentials, isSet) {
		return nil
	}
	key, err := k.anyKey()
	if err == nil {
		r.Credentials = sealed{idOf(key), cipherOf(key).Seal(nil, nil, bytesutil.MustJSON(credentials), r.destinations())}
	}
	return err
}

func isSet(c command.Credentials) bool { return c != command.Credentials{} }

// open decrypts the record's credentials. If it returns an error, it also returns empty credentials
// for each endpoint.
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
