package clitest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// SaveDisk copies the node's data directory, and returns a function that rolls the node back to that copy.
func SaveDisk(s KeyStager, l *Node) (revertDisk func()) {
	saved := s.TempDir()
	replace := func(to, from string) {
		s.Must(l.Stop(), os.RemoveAll(to), os.CopyFS(to, os.DirFS(from)))
		l.Start()
		l.Request("GET", "/v1/kv/k?consistent", "")
	}
	replace(saved, l.Config.DataDir)
	return func() { replace(l.Config.DataDir, saved) }
}

// FollowWithJournal runs a journal until stop is called, which first waits for it to catch up.
func FollowWithJournal(t *testing.T, name, dir string) (stop func()) {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(running.Wait)
	running.Go(func() {
		Execute(ctx, []string{"backup", "journal", "--name", name, "--to", dir}, strings.NewReader(""), io.Discard, io.Discard, nil)
	})
	flush := func(value string) {
		Eventually(t, "the journal confirms a write", func() bool { return Run(t, "", "kv", "put", "k", name+value, "--journaled", name).Status == 0 })
	}
	flush("started")
	return func() { flush("stopped"); cancel(); running.Wait() }
}

// DataDir creates the data directory of a node that holds one key. stop closes it.
func DataDir(t *testing.T) (path string, stop func()) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "n1")
	d, err := datadir.Open(path, datadir.NewIdentity("n1", "home"), nil)
	if err != nil {
		t.Fatal(err)
	}
	logs, err := d.OpenLogs(raftlog.WAL)
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.OpenState(store.StateConfig{Dir: path})
	if err != nil {
		t.Fatal(err)
	}
	b := s.Begin()
	b.Entry(1, 1, 1, time.Unix(1, 0))
	b.Put(command.Record{Key: "a", Value: []byte("needle"), CreateRevision: 1})
	b.Step()
	if err := b.Publish(); err != nil {
		t.Fatal(err)
	}
	return path, func() {
		t.Helper()
		if err := errors.Join(s.Close(), logs.Close(), d.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// NewSnapshotFile writes a snapshot file that holds one key and the named settings.
func NewSnapshotFile(t *testing.T, settings ...string) (path string, content []byte) {
	t.Helper()
	s, err := store.OpenState(store.StateConfig{Dir: t.TempDir(), MaxData: 1 << 28})
	if err != nil {
		t.Fatal(err)
	}
	b := s.Begin()
	b.Entry(1, 1, 0, time.Unix(1700000000, 0))
	b.SetCluster(command.Cluster{ID: "c1", Datacenter: "dc1"})
	b.Put(command.Record{Key: "a", Value: []byte("1"), CreateRevision: 1})
	for _, name := range settings {
		name, value, ok := strings.Cut(name, "=")
		if !ok {
			value = "{}"
		}
		b.Put(command.Record{Key: store.SpaceSettings + name, Value: []byte(value), CreateRevision: 1})
	}
	b.Step()
	if err := b.Publish(); err != nil {
		t.Fatal(err)
	}
	var snapshotFile bytes.Buffer
	if err := s.WriteSnapshot(t.Context(), func(uint64) io.Writer { return &snapshotFile }); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "a.snap")
	if err := os.WriteFile(path, snapshotFile.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path, snapshotFile.Bytes()
}
