//go:build linux

package faultfs

import (
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// FS is one mounted file system. Its methods fail the test if the server returns an error.
type FS struct {
	t  testing.TB
	id uint32
}

// Mount creates an empty file system, which exists until Close or the end of the test. It skips the
// test if this machine cannot mount FUSE file systems.
func Mount(t testing.TB) *FS {
	t.Helper()
	f := &FS{t: t}
	err := start()
	if err == nil {
		err = child.calls.Call("Server.Make", &Arg{}, &f.id)
	}
	if err != nil {
		t.Skipf("SKIPPED: no file system can be mounted here; this needs /dev/fuse and the right to mount: %s", strings.TrimSpace(err.Error()))
	}
	t.Cleanup(f.Close)
	return f
}

// child is the server process, which all tests in this process share.
var child struct {
	once  sync.Once
	err   error
	dir   string
	calls *rpc.Client
}

func start() error {
	child.once.Do(func() { child.err = startServer() })
	return child.err
}

func startServer() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if child.dir, err = os.MkdirTemp("", "faultfs"); err != nil {
		return err
	}
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	ours, theirs := os.NewFile(uintptr(ends[0]), "server"), os.NewFile(uintptr(ends[1]), "server's")
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), serveVar+"="+child.dir)
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	_ = theirs.Close()
	child.calls = rpc.NewClient(ours)
	return nil
}

func (f *FS) call(name string, a Arg, reply any) {
	f.t.Helper()
	a.Volume = f.id
	if err := child.calls.Call("Server."+name, &a, reply); err != nil {
		f.t.Fatal("faultfs: ", err)
	}
}

// Path returns the root directory of the file system.
func (f *FS) Path() string { return filepath.Join(child.dir, strconv.Itoa(int(f.id))) }

// Ops returns the number of operations so far.
func (f *FS) Ops() int {
	f.t.Helper()
	return f.report(0).Ops
}

func (f *FS) report(trace int) (r Report) {
	f.t.Helper()
	f.call("Report", Arg{At: trace}, &r)
	return r
}

// Fail schedules a fault, replacing the previous one.
func (f *FS) Fail(fault Fault) {
	f.t.Helper()
	f.call("Plan", Arg{Fault: fault}, &Report{})
}

// Heal removes the current fault. Data that a failed operation has destroyed is not restored.
func (f *FS) Heal() {
	f.t.Helper()
	f.Fail(Fault{})
}

// Met describes the first operation that the current fault affected, or returns "" if there has
// been none.
func (f *FS) Met() string {
	f.t.Helper()
	r := f.report(1)
	if r.Met == 0 {
		return ""
	}
	return fmt.Sprintf("%d: %s", r.Met, r.Trace[r.Met-1])
}

// Hanging reports whether an operation is currently blocked by a fault.
func (f *FS) Hanging() bool {
	f.t.Helper()
	return f.report(0).Hanging
}

// Release unblocks hanging operations. Later operations no longer hang.
func (f *FS) Release() {
	f.t.Helper()
	f.call("Release", Arg{}, &Report{})
}

// SetFree sets the free space that statfs reports. It does not make any operation fail.
func (f *FS) SetFree(bytes uint64) {
	f.t.Helper()
	f.call("SetFree", Arg{Free: bytes}, &Report{})
}

// Trace returns a description of each operation so far, starting with number 1.
func (f *FS) Trace() []string {
	f.t.Helper()
	return f.report(1).Trace
}

// Crash returns a new file system with the contents that a power loss after the first ops
// operations could leave. A negative ops means all operations so far. With seed 0 only durable data
// survives. Each other seed also keeps some random part of the unsynced data.
func (f *FS) Crash(ops int, seed uint64) *FS {
	f.t.Helper()
	c := &FS{t: f.t}
	f.call("Make", Arg{At: ops, Seed: seed}, &c.id)
	f.t.Cleanup(c.Close)
	return c
}

// Copy returns a new file system with the contents that killing all processes would leave. It has
// all the data, and unsynced data remains unsynced.
func (f *FS) Copy() *FS {
	f.t.Helper()
	c := &FS{t: f.t}
	f.call("Make", Arg{Whole: true}, &c.id)
	f.t.Cleanup(c.Close)
	return c
}

// Close deletes the file system. No file in it may be open.
func (f *FS) Close() {
	if f.id != 0 {
		f.call("Drop", Arg{}, &Report{})
		f.id = 0
	}
}
