// Package tlsfiles loads a client's CAs, certificate and token, and follows changes of their files.
//
// crypto/tls has no callback for a client's CAs, short of turning its own verification off. A configuration therefore
// holds ordinary values, which are safe wherever it is used, and this package remembers the files that they came from.
// [Current] and [Transport] replace them with the files' current contents.
package tlsfiles

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"weak"

	"github.com/holdfast-db/holdfast/command"
)

// LoadCAs returns the certificates in a PEM file and in the files of a directory. Either may be "". It skips
// subdirectories, dangling links and files without certificates, which mounted Kubernetes secrets and /etc/ssl/certs contain.
func LoadCAs(file, dir string) (*x509.CertPool, error) {
	s := &source[x509.CertPool]{dir: dir}
	if file != "" {
		s.files = []string{file}
	}
	s.parse = func(texts map[string][]byte) (*x509.CertPool, error) {
		pool, inDir := x509.NewCertPool(), false
		for path, text := range texts {
			found := pool.AppendCertsFromPEM(text)
			if path == file && !found {
				return nil, fmt.Errorf("%s contains no PEM certificate", file)
			}
			inDir = inDir || (found && filepath.Dir(path) == filepath.Clean(dir))
		}
		if dir != "" && !inDir {
			return nil, fmt.Errorf("%s contains no PEM certificates", dir)
		}
		return pool, nil
	}
	first, err := s.load()
	if err != nil {
		return nil, err
	}
	pool := first.Clone()
	s.register(pool)
	return pool, nil
}

// LoadCertificate returns the certificate and key in two PEM files, as a value for tls.Config.Certificates.
func LoadCertificate(certFile, keyFile string) ([]tls.Certificate, error) {
	s := &source[tls.Certificate]{files: []string{certFile, keyFile}}
	s.parse = func(texts map[string][]byte) (*tls.Certificate, error) {
		if err := command.CheckKeyUnencrypted(texts[keyFile]); err != nil {
			return nil, fmt.Errorf("%s: %w", keyFile, err)
		}
		pair, err := tls.X509KeyPair(texts[certFile], texts[keyFile])
		return &pair, err
	}
	first, err := s.load()
	if err != nil {
		return nil, err
	}
	list := []tls.Certificate{*first}
	s.register(&list[0])
	return list, nil
}

// Current returns a copy of conf, which may be nil, with the last usable contents of the files that it was loaded from.
func Current(conf *tls.Config) *tls.Config {
	c, _ := reload(conf) // Ignored tells the reason if the handshake fails.
	return c.apply(conf)
}

// Ignored returns why [Current] still has earlier contents of a file, or nil if it has the present ones.
func Ignored(conf *tls.Config) error {
	_, err := reload(conf)
	return err
}

// contents holds the values that replace those of a configuration. A field is nil if it does not come from files.
type contents struct {
	roots *x509.CertPool
	pair  *tls.Certificate
}

// reload returns the last usable contents of the files of conf, and the reason if a file is not usable now.
func reload(conf *tls.Config) (c contents, ignored error) {
	if conf == nil {
		return c, nil
	}
	var ofRoots, ofPair error
	if s := sourceOf(conf.RootCAs); s != nil && s.first.Equal(conf.RootCAs) { // The program may have added CAs of its own.
		c.roots, ofRoots = s.load()
	}
	if len(conf.Certificates) == 1 {
		if s := sourceOf(&conf.Certificates[0]); s != nil {
			c.pair, ofPair = s.load()
		}
	}
	return c, cmp.Or(ofRoots, ofPair)
}

func (c contents) apply(conf *tls.Config) *tls.Config {
	conf = cmp.Or(conf, &tls.Config{}).Clone()
	conf.RootCAs = cmp.Or(c.roots, conf.RootCAs)
	if c.pair != nil {
		conf.Certificates = []tls.Certificate{*c.pair}
	}
	return conf
}

// source holds the last usable value of some PEM files.
type source[T any] struct {
	files []string
	dir   string // if not empty, its regular files count too
	parse func(texts map[string][]byte) (*T, error)
	first *T // the value when register was called

	mu    sync.Mutex
	texts map[string][]byte // by path; guarded by mu
	value *T                // parsed from texts; guarded by mu
}

// sources maps a weak pointer to each value that a Load function has returned to its source. Clones of a
// configuration share those values.
var sources sync.Map

// register makes s the source of value, for as long as value is in use. s must not refer to value.
func (s *source[T]) register(value *T) {
	s.first = s.value
	key := weak.Make(value)
	sources.Store(key, s)
	runtime.AddCleanup(value, func(key weak.Pointer[T]) { sources.Delete(key) }, key)
}

// sourceOf returns the source of value, or nil.
func sourceOf[T any](value *T) *source[T] {
	found, _ := sources.Load(weak.Make(value))
	s, _ := found.(*source[T])
	return s
}

// load reads the files. If they are not usable, it returns the previous value along with the error.
func (s *source[T]) load() (*T, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	texts, unusable := s.read()
	if texts == nil || (s.value != nil && maps.EqualFunc(texts, s.texts, bytes.Equal)) {
		return s.value, unusable
	}
	value, err := s.parse(texts)
	if err != nil {
		return s.value, err
	}
	s.texts, s.value = texts, value
	return value, unusable
}

// read returns the text of each file. A known file that is unreadable or truncated keeps its previous text, and err then
// names it. texts is nil if a new file cannot be read.
func (s *source[T]) read() (texts map[string][]byte, err error) {
	paths, err := regularFiles(s.dir)
	if err != nil {
		return nil, err
	}
	texts = map[string][]byte{}
	var unusable error
	for _, path := range append(paths, s.files...) {
		text, known := s.texts[path]
		if known {
			text, err = rereadPEM(path, text)
			unusable = cmp.Or(unusable, err)
		} else if text, err = ReadText(path); err != nil {
			return nil, err
		}
		texts[path] = text
	}
	return texts, unusable
}

// rereadPEM returns the text of a file if it is whole, and otherwise the previous text and an error.
func rereadPEM(path string, previous []byte) ([]byte, error) {
	text, err := reread(path, previous)
	switch {
	case err != nil:
		return previous, err
	case bytes.Equal(text, previous) || (bytes.Contains(text, []byte("-----END")) && CheckPEM(text) == nil):
		return text, nil
	}
	return previous, fmt.Errorf("%s is truncated or malformed", path)
}

// regularFiles returns the paths of the regular files in dir, which may be "".
func regularFiles(dir string) (paths []string, err error) {
	if dir == "" {
		return nil, nil
	}
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if path := filepath.Join(dir, entry.Name()); isRegular(path) {
			paths = append(paths, path)
		}
	}
	return paths, err
}
