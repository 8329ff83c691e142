package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
)

// credentialsSize is the size to which the file is padded, so that the larger credentials of a CA
// rotation fit on a full disk.
const credentialsSize = 8 << 10

const (
	keyBlock   = "PRIVATE KEY"
	chainBlock = "CERTIFICATE"
	caBlock    = "TRUSTED CERTIFICATE"
	tokenBlock = "OUTDATED JOIN TOKEN ID" // optional; earlier versions ignore it
)

// writeCredentials atomically and durably writes the key, the chain and the CAs to a single file,
// so that they always match. It creates the data directory only if starting is true. Later, a
// missing data directory means that the volume is unavailable and may come back.
//
// On a full disk it overwrites the file in place, unless that would risk the only intact copy. other is
// the path of the other copy.
func writeCredentials(path, other string, c *Credentials, starting bool) error {
	key, err := x509.MarshalPKCS8PrivateKey(c.Certificate.PrivateKey)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	block := func(kind string, der []byte) { _ = pem.Encode(&b, &pem.Block{Type: kind, Bytes: der}) }
	block(keyBlock, key)
	for _, der := range c.Certificate.Certificate {
		block(chainBlock, der)
	}
	for _, a := range c.Authorities {
		block(caBlock, a.Raw)
	}
	if c.outdatedToken != "" {
		block(tokenBlock, []byte(c.outdatedToken))
	}
	mkdir := os.Mkdir
	if starting {
		mkdir = os.MkdirAll
	}
	if err := mkdir(filepath.Dir(path), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	err = atomicfile.Write(path, path+".new", padded(b.Bytes(), credentialsSize), 0o600)
	if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return err
	}
	_ = os.Remove(path + ".new") // the next attempt overwrites it
	intact := func(path string) bool {
		_, err := readCredentials(path, c.valid.from)
		return err == nil
	}
	if onlyCopy := intact(path) && !intact(other); onlyCopy || overwritePEM(path, b.Bytes()) != nil {
		return err
	}
	return nil
}

// padded appends empty lines to text until it has at least the given size.
func padded(text []byte, size int) []byte {
	return append(text, bytes.Repeat([]byte{'\n'}, max(size-len(text), 0))...)
}

// overwritePEM replaces the text of an existing file in place. The first block, which is the key, is
// invalid until the rest is durable, so that a crash cannot leave a mixture that looks intact.
func overwritePEM(path string, text []byte) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	f, err := nofollow.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	write := func(b []byte, at int64) {
		if err == nil {
			_, err = f.WriteAt(b, at)
			err = cmp.Or(err, f.Sync())
		}
	}
	size := info.Size()
	write(padded(nil, len(text)-int(size)), size) // if the file cannot grow, it stays intact
	write([]byte{'#'}, 0)
	write(padded(text, int(size))[1:], 1)
	write(text[:1], 0)
	return cmp.Or(err, f.Close())
}

func readCredentials(path string, now time.Time) (*Credentials, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var chain [][]byte
	var key any
	var authorities []*x509.Certificate
	var outdatedToken string
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		switch block.Type {
		case keyBlock:
			key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
		case chainBlock:
			chain = append(chain, block.Bytes)
		case caBlock:
			var a *x509.Certificate
			if a, err = x509.ParseCertificate(block.Bytes); err == nil {
				authorities = append(authorities, a)
			}
		case tokenBlock:
			outdatedToken = string(block.Bytes)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	c, err := newUndatedCredentials(chain, key, newTrust(authorities), now)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	c.outdatedToken = outdatedToken
	return c, nil
}
