package cli

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

func writes(text string) func(io.Writer) error {
	return func(w io.Writer) error { _, err := io.WriteString(w, text); return err }
}

func TestReplaceFile_KeepsLinksAndPermissions(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o027))
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	wantFile := func(name, text string, mode fs.FileMode) {
		t.Helper()
		fi, err := os.Lstat(at(name))
		b, rerr := os.ReadFile(at(name))
		if err != nil || rerr != nil || string(b) != text || fi.Mode() != mode {
			t.Errorf("%s: %v with %q, %v, %v", name, fi.Mode(), b, err, rerr)
		}
	}
	if err := os.WriteFile(at("private"), []byte("old"), 0o640); err != nil {
		t.Fatal(err)
	}
	for link, to := range map[string]string{"link": "private", "dangling": "made", "loop": "loop"} {
		if err := os.Symlink(to, at(link)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"new", "link", "dangling"} {
		if err := cliutil.ReplaceFile(at(name), atomicfile.Options{}, writes("text of "+name)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	wantFile("new", "text of new", 0o600)
	wantFile("private", "text of link", 0o640)
	wantFile("made", "text of dangling", 0o600)
	if to, err := os.Readlink(at("link")); to != "private" {
		t.Errorf("the link leads to %q, %v", to, err)
	}
	for name, cause := range map[string]string{"loop": "symbolic links", ".": "is a directory"} {
		if err := cliutil.ReplaceFile(at(name), atomicfile.Options{}, writes("x")); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%s: %v", name, err)
		}
	}
	failure := errors.New("cut off")
	if err := cliutil.ReplaceFile(at("new"), atomicfile.Options{}, func(w io.Writer) error { _ = writes("half")(w); return failure }); !errors.Is(err, failure) {
		t.Error(err)
	}
	wantFile("new", "text of new", 0o600)
	if left, err := filepath.Glob(at(".*")); err != nil || len(left) > 0 {
		t.Errorf("left over: %v, %v", left, err)
	}
}

func TestSnapshotSave_WritesIntoPipe(t *testing.T) {
	file, content := clitest.NewSnapshotFile(t)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(content) }))
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", s.URL)
	pipe := filepath.Join(filepath.Dir(file), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	came := make(chan []byte, 1)
	go func() { b, _ := os.ReadFile(pipe); came <- b }()
	if r := clitest.Run(t, "", "snapshot", "save", pipe); r.Status != 0 || !strings.HasPrefix(r.Out, "saved 1 key") {
		t.Errorf("%+v", r)
	}
	if b := <-came; !bytes.Equal(b, content) {
		t.Errorf("%d bytes came of %d", len(b), len(content))
	}
	if r := clitest.Run(t, "", "snapshot", "save", "-"); r.Out != string(content) || !strings.HasPrefix(r.Err, "saved 1 key") {
		t.Errorf("to standard output: %d bytes, %q", len(r.Out), r.Err)
	}
}

func TestSnapshot_ReadsFromPipe(t *testing.T) {
	_, content := clitest.NewSnapshotFile(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	saved := clitest.Succeed(t, "snapshot", "save", "-").Out
	clitest.Succeed(t, "kv", "put", "a", "later")
	clitest.Run(t, saved, "snapshot", "restore", "--yes", "-").WantResult(t, 0, "restored 1 key")
	clitest.Run(t, "", "kv", "get", "a").WantOutput(t, "1\n")
	if r := clitest.Run(t, string(content), "snapshot", "inspect", "-"); r.Status != 0 {
		t.Errorf("%+v", r)
	}
}

// savedAs lists the encodings and line endings in which users save text files.
var savedAs = map[string]func(text string) []byte{
	"utf-8 with a mark": func(text string) []byte { return []byte("\ufeff" + text) },
	"utf-16":            func(text string) []byte { return clitest.AsUTF16(binary.LittleEndian, "\ufeff"+text) },
	"utf-16, big end":   func(text string) []byte { return clitest.AsUTF16(binary.BigEndian, "\ufeff"+text) },
	"windows lines":     func(text string) []byte { return []byte(strings.ReplaceAll(text, "\n", "\r\n")) },
	"blank lines":       func(text string) []byte { return []byte("\n" + text + "\n\n") },
}

func TestTextInput_AcceptsAllEncodings(t *testing.T) {
	value := base64.StdEncoding.EncodeToString([]byte("ü"))
	var sent []byte
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent, _ = io.ReadAll(r.Body)
		if r.URL.Path == "/v1/txn" {
			_, _ = io.WriteString(w, `{"Results":[],"Errors":null}`)
			return
		}
		_, _ = io.WriteString(w, `{"Done":1,"Index":3,"Errors":[]}`+"\n")
	}))
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", s.URL)
	for how, save := range savedAs {
		sent = nil
		if r := clitest.Run(t, string(save("[\n{\"key\":\"höhe\",\"flags\":0,\"value\":\""+value+"\"}\n]")), "kv", "import"); r.Status != 0 || !bytes.Contains(sent, []byte("höhe")) {
			t.Errorf("import, %s: %+v, sent %q", how, r, sent)
		}
		if r := clitest.Run(t, string(save("[{\"KV\":{\"Verb\":\"set\",\"Key\":\"höhe\",\"Value\":\""+value+"\"}}]")), "txn", "-"); r.Status != 0 || !bytes.Contains(sent, []byte("höhe")) {
			t.Errorf("txn, %s: %+v, sent %q", how, r, sent)
		}
		for name, text := range map[string]string{
			"c.yaml": "node: n1\nhome: true\nsite: 0042\ndata-dir: d\nbootstrap-expect: 1\nsession-ttl-min: 5 s\n",
			"c.json": "{\"node\":\"n1\",\"home\":true,\"site\":\"0042\",\"data-dir\":\"d\",\n\"bootstrap-expect\":1,\"session-ttl-min\":\"5 s\"}",
			"c.toml": "node = 'n1'\nhome = true\nsite = '0042'\ndata-dir = 'd'\nbootstrap-expect = 1\nsession-ttl-min = '5 s'\n",
		} {
			path := filepath.Join(t.TempDir(), name)
			if err := os.WriteFile(path, save(text), 0o600); err != nil {
				t.Fatal(err)
			}
			got, r := clitest.ParseAgent(t, "--config", path)
			if r.Status != 0 || got.Site != "0042" || got.BootstrapExpect != 1 || got.SessionTTLMin != 5*time.Second {
				t.Errorf("%s, %s: %+v, %+v", name, how, r, got)
			}
		}
	}
}

// A name that looks like a number keeps its exact spelling.
func TestConfigFile_KeepsNumericNamesAsWritten(t *testing.T) {
	for file, want := range map[string]string{
		"c.yaml:node: 1e3\nsite: 01":          "1e3 01",
		"c.yaml:node: 0x1F\nsite: 1.10":       "0x1F 1.10",
		"c.yaml:node: true\nsite: 2026-01-02": "true 2026-01-02",
		`c.json:{"node":1e3,"site":1.10}`:     "1e3 1.10",
		"c.toml:node = 'x'\nsite = 1.10":      "put it in quotes",
		"c.toml:node = 7\nsite = '01'":        "7 01",
	} {
		name, text, _ := strings.Cut(file, ":")
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, r := clitest.ParseAgent(t, "--config", path, "--data-dir", "d")
		if said := got.Node + " " + got.Site; said != want && !strings.Contains(r.Err, want) {
			t.Errorf("%q: %q, %s", file, said, r.Err)
		}
	}
}

func TestFlags_RejectLongNameWithOneDash(t *testing.T) {
	for _, args := range [][]string{{"kv", "export", "-output", "backup.json"}, {"kv", "export", "-output=backup.json"}, {"-http-addr", "x", "nodes"}} {
		clitest.Run(t, "", args...).WantError(t, "write --")
	}
}

// Input may never arrive, as from an idle terminal or from a pipe without a writer.
func TestInput_WaitCanBeInterrupted(t *testing.T) {
	clitest.NewFakeNode(t)
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"kv", "import"}, {"kv", "import", pipe}, {"kv", "put", "k", "-"}, {"kv", "put", "k", "@" + pipe}, {"txn", "-"}, {"txn", pipe},
		{"snapshot", "restore", "-"}, {"snapshot", "restore", pipe},
	} {
		in, end := io.Pipe()
		defer func() { _ = end.Close() }()
		ctx, cancel := context.WithCancel(t.Context())
		var errs bytes.Buffer
		status := make(chan int, 1)
		go func() { status <- clitest.Execute(ctx, args, in, io.Discard, &errs, nil) }()
		cancel()
		select {
		case got := <-status:
			if got != cliutil.ExitUnavailable || (!strings.Contains(errs.String(), "interrupted") && !strings.Contains(errs.String(), "context canceled")) {
				t.Errorf("%q: status %d, %s", args, got, errs.String())
			}
		case <-time.After(20 * time.Second):
			t.Errorf("%q goes on", args)
		}
	}
}

func TestTextInput_RejectsInvalidUTF8AndTrailingData(t *testing.T) {
	clitest.NewFakeNode(t)
	clitest.Run(t, "[\n{\"KV\":{\"Verb\":\"set\",\"Key\":\"caf\xe9\"}}]", "txn", "-").WantError(t, "line 2 is not UTF-8")
	clitest.Run(t, "key \"caf\xe9\" { policy = \"deny\" }", "acl", "policy", "put", "p", "-").WantError(t, "line 1 is not UTF-8")
	clitest.Run(t, strings.Repeat(`[{"KV":{"Verb":"set","Key":"a"}}]`, 2), "txn", "-").WantError(t, "unexpected data after")

}

// As in: { echo before; holdfast kv export -o /dev/stdout; echo after; } > file
func TestWriteOutput_AppendsToInheritedDescriptor(t *testing.T) {
	for _, isStdout := range []bool{true, false} {
		f, err := os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		cmd := newRoot(nil)
		if isStdout {
			cmd.SetOut(f)
		}
		_, _ = f.WriteString("before ")
		messages, err := cliutil.WriteOutput(cmd, fmt.Sprint("/dev/fd/", f.Fd()), writes("data"))
		_, _ = f.WriteString(" after")
		if got, _ := os.ReadFile(f.Name()); err != nil || messages == io.Writer(f) || string(got) != "before data after" {
			t.Errorf("standard output %v: %q, %v", isStdout, got, err)
		}
	}
}

func TestReplaceFile_ResolvesRelativeLinkInLinkedDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, err := range []error{
		os.MkdirAll("disk/backups", 0o700), os.Symlink("disk/backups", "backups"), os.Symlink("../monday", "backups/latest"),
		cliutil.ReplaceFile("backups/latest", atomicfile.Options{}, writes("data")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile("backups/latest"); string(got) != "data" {
		t.Errorf("%q, %v", got, err)
	}
}
