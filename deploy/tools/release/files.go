package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"
)

// file is an entry of a package or image. It has no time, because all entries get the release date.
type file struct {
	name    string
	mode    fs.FileMode
	owner   int
	content []byte
}

type files []file

// add adds the files that match pattern, under the directory folder.
func (all *files) add(folder, pattern string) error {
	matches, _ := filepath.Glob(pattern)
	if len(matches) == 0 {
		return fmt.Errorf("no file matches %s", pattern)
	}
	for _, match := range matches {
		content, err := os.ReadFile(match)
		if err != nil {
			return err
		}
		*all = append(*all, file{name: path.Join(folder, filepath.Base(match)), mode: 0o644, content: content})
	}
	return nil
}

func (all files) tarGzip(folder string, date time.Time) ([]byte, error) {
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	archive := tar.NewWriter(zipped)
	for _, f := range all {
		h := &tar.Header{Name: path.Join(folder, f.name), Mode: int64(f.mode.Perm()), Uid: f.owner, Gid: f.owner, Size: int64(len(f.content)), ModTime: date}
		if f.mode.IsDir() {
			h.Name += "/"
		}
		if err := archive.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := archive.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), zipped.Close())
	return b.Bytes(), err
}

func (all files) writeTarball(to, folder string, date time.Time) error {
	b, err := all.tarGzip(folder, date)
	if err != nil {
		return err
	}
	return os.WriteFile(to, b, 0o644)
}

func (all files) writeTree(dir string, date time.Time) error {
	for _, f := range all {
		to := filepath.Join(dir, f.name)
		err := errors.Join(
			os.MkdirAll(filepath.Dir(to), 0o755),
			os.WriteFile(to, f.content, f.mode),
			os.Chmod(to, f.mode),
			os.Chtimes(to, date, date),
		)
		if err != nil {
			return err
		}
	}
	// Packages record directories too, so their modes and times must not depend on the umask or the clock.
	return filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		return errors.Join(os.Chmod(name, 0o755), os.Chtimes(name, date, date))
	})
}
