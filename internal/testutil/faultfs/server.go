//go:build linux

package faultfs

import (
	"errors"
	"fmt"
	"maps"
	"net/rpc"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// serveVar is the environment variable that turns a process into the file system server. Its value
// is the mount point. The connection to the parent is file descriptor 3.
const serveVar = "HOLDFAST_TEST_FAULTFS"

func init() {
	if dir := os.Getenv(serveVar); dir != "" {
		if err := serve(dir); err != nil {
			fmt.Fprintln(os.Stderr, "faultfs:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
}

// serve mounts the file system at dir and serves it until the parent exits.
func serve(dir string) error {
	// The server exits only when its parent does. A signal to the whole process group must not kill
	// it, because that would leave the mount behind.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	conn := os.NewFile(3, "parent")
	s := &server{RawFileSystem: fuse.NewDefaultRawFileSystem(), volumes: map[uint32]*volume{}}
	mounted, err := fuse.NewServer(s, dir, &fuse.MountOptions{
		FsName: "faultfs", Name: "faultfs", DirectMount: true,
		MaxWrite: 1 << 20,
		// All changes go through the kernel, so its cache stays valid.
		ExplicitDataCacheControl: true,
		DisableXAttrs:            true,
		DisableReadDirPlus:       true,
		DisableSplice:            true,
	})
	if err != nil {
		// Report the error in response to the parent's first call.
		s.refused = err.Error()
	} else {
		go mounted.Serve()
		if err := mounted.WaitMount(); err != nil {
			return err
		}
		s.kernel = mounted
	}
	calls := rpc.NewServer()
	if err := calls.RegisterName("Server", &Calls{s}); err != nil {
		return err
	}
	calls.ServeConn(conn) // returns when the parent closes the connection or dies
	if s.kernel != nil {
		_ = unix.Unmount(dir, unix.MNT_DETACH)
	}
	return os.Remove(dir)
}

// server handles FUSE requests. A FUSE node ID has the volume ID in its upper half and the inode
// number in its lower half. The mount's root has one directory per volume, named by the volume ID.
type server struct {
	fuse.RawFileSystem
	kernel  *fuse.Server
	refused string

	mu      sync.Mutex
	volumes map[uint32]*volume
	last    uint32
}

const (
	volumeShift = 32
	inoMask     = 1<<volumeShift - 1
	// The kernel may cache names and attributes, because all changes go through it.
	cacheFor = time.Hour
)

func (s *server) String() string { return "faultfs" }

func (s *server) volume(nodeID uint64) *volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.volumes[uint32(nodeID>>volumeShift)]
}

func (s *server) addVolume(base *tree) uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	s.volumes[s.last] = newVolume(s.last, base)
	return s.last
}

func (v *volume) attr(n *node, a *fuse.Attr) {
	a.Ino = uint64(v.id)<<volumeShift | n.ino
	a.Mode = n.mode
	a.Nlink = 1
	a.Owner = fuse.Owner{Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid())}
	a.Blksize = pageSize
	if !n.isDir() {
		a.Size = uint64(n.now.size)
		a.Blocks = uint64(len(n.now.pages)) * (pageSize / sectorSize)
	}
}

func (v *volume) entry(n *node, out *fuse.EntryOut) {
	out.NodeId = uint64(v.id)<<volumeShift | n.ino
	out.SetEntryTimeout(cacheFor)
	v.attr(n, &out.Attr)
}

// with looks up a node and calls fn with the node's volume locked.
func (s *server) with(nodeID uint64, fn func(*volume, *node) fuse.Status) fuse.Status {
	v := s.volume(nodeID)
	if v == nil {
		return fuse.Status(syscall.ESTALE)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.live.nodes[nodeID&inoMask]
	if n == nil {
		return fuse.Status(syscall.ESTALE)
	}
	return fn(v, n)
}

// do executes an operation on a file or directory. If the operation creates a new one, do describes
// it in the FUSE reply passed as out.
func (s *server) do(nodeID uint64, o *operation, out *fuse.EntryOut) fuse.Status {
	v := s.volume(nodeID)
	if v == nil {
		return fuse.Status(syscall.ESTALE)
	}
	o.ino = nodeID & inoMask
	made, errno := v.do(o)
	if errno == 0 && made != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.entry(made, out)
	}
	return fuse.Status(errno)
}

func (s *server) Lookup(_ <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if in.NodeId == fuse.FUSE_ROOT_ID {
		id, err := strconv.ParseUint(name, 10, 32)
		if err != nil {
			return fuse.ENOENT
		}
		return s.with(id<<volumeShift|rootIno, func(v *volume, n *node) fuse.Status {
			v.entry(n, out)
			return fuse.OK
		})
	}
	return s.with(in.NodeId, func(v *volume, d *node) fuse.Status {
		if n := v.live.lookup(d.ino, name); n != nil {
			v.entry(n, out)
		} else {
			out.SetEntryTimeout(cacheFor) // cache the negative lookup
		}
		return fuse.OK
	})
}

func (s *server) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	if in.NodeId == fuse.FUSE_ROOT_ID {
		out.Ino, out.Mode, out.Nlink = fuse.FUSE_ROOT_ID, syscall.S_IFDIR|0o755, 1
		return fuse.OK
	}
	return s.with(in.NodeId, func(v *volume, n *node) fuse.Status {
		v.attr(n, &out.Attr)
		return fuse.OK
	})
}

func (s *server) SetAttr(_ <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	if size, ok := in.GetSize(); ok {
		if status := s.do(in.NodeId, &operation{kind: Truncate, end: int64(size)}, nil); status != fuse.OK {
			return status
		}
	}
	return s.with(in.NodeId, func(v *volume, n *node) fuse.Status {
		if mode, ok := in.GetMode(); ok {
			n.mode = n.mode&syscall.S_IFMT | mode&^syscall.S_IFMT
		}
		v.attr(n, &out.Attr)
		return fuse.OK
	})
}

func (s *server) Mkdir(_ <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	if in.NodeId == fuse.FUSE_ROOT_ID {
		return fuse.EPERM
	}
	return s.do(in.NodeId, &operation{kind: Mkdir, name: name, mode: syscall.S_IFDIR | in.Mode}, out)
}

func (s *server) Create(_ <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	if in.NodeId == fuse.FUSE_ROOT_ID {
		return fuse.EPERM
	}
	out.OpenFlags |= fuse.FOPEN_KEEP_CACHE
	return s.do(in.NodeId, &operation{kind: Create, name: name, mode: syscall.S_IFREG | in.Mode}, &out.EntryOut)
}

func (s *server) Unlink(_ <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return s.do(in.NodeId, &operation{kind: Unlink, name: name}, nil)
}

func (s *server) Rmdir(_ <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return s.do(in.NodeId, &operation{kind: Rmdir, name: name}, nil)
}

func (s *server) Rename(_ <-chan struct{}, in *fuse.RenameIn, name, newName string) fuse.Status {
	switch {
	case in.Flags != 0:
		return fuse.EINVAL
	case in.NodeId>>volumeShift != in.Newdir>>volumeShift:
		return fuse.EXDEV
	}
	return s.do(in.NodeId, &operation{kind: Rename, name: name, to: in.Newdir & inoMask, newName: newName}, nil)
}

func (s *server) Access(<-chan struct{}, *fuse.AccessIn) fuse.Status { return fuse.OK }

func (s *server) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags |= fuse.FOPEN_KEEP_CACHE
	return fuse.OK
}

func (s *server) Read(_ <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	var got int
	status := s.with(in.NodeId, func(v *volume, n *node) fuse.Status {
		if off, end := int64(in.Offset), int64(in.Offset)+int64(in.Size); n.losesIn(off, end) {
			v.note(&operation{kind: reread, ino: n.ino, off: off, end: end})
		}
		got = n.read(buf[:min(len(buf), int(in.Size))], int64(in.Offset))
		return fuse.OK
	})
	return fuse.ReadResultData(buf[:got]), status
}

func (s *server) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	off := int64(in.Offset)
	o := &operation{kind: Write, off: off, end: off + int64(len(data)), data: slices.Clone(data)}
	if status := s.do(in.NodeId, o, nil); status != fuse.OK {
		s.forgetWrite(in.NodeId, off, len(data))
		return 0, status
	}
	return uint32(len(data)), fuse.OK
}

// forgetWrite invalidates the pages that a failing write has left in the kernel's cache. This
// imitates real file systems, which reject a write before they copy its data, so that memory maps
// never show that data. To invalidate pages, the kernel first unmaps them and then waits for the
// write to finish. forgetWrite must start the invalidation before the write returns, but waiting
// for it would deadlock, so it only sleeps briefly.
func (s *server) forgetWrite(nodeID uint64, off int64, n int) {
	go s.kernel.InodeNotify(nodeID, off, int64(n))
	time.Sleep(2 * time.Millisecond)
}

func (s *server) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	if in.Mode != 0 {
		return fuse.Status(syscall.EOPNOTSUPP)
	}
	return s.do(in.NodeId, &operation{kind: Fallocate, off: int64(in.Offset), end: int64(in.Offset + in.Length)}, nil)
}

func (s *server) Fsync(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	return s.do(in.NodeId, &operation{kind: Fsync}, nil)
}

func (s *server) FsyncDir(_ <-chan struct{}, in *fuse.FsyncIn) fuse.Status {
	if in.NodeId == fuse.FUSE_ROOT_ID {
		return fuse.OK
	}
	return s.do(in.NodeId, &operation{kind: FsyncDir}, nil)
}

func (s *server) OpenDir(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.OK }

func (s *server) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	if in.NodeId == fuse.FUSE_ROOT_ID {
		return fuse.OK // volumes are not listed, only looked up by ID
	}
	return s.with(in.NodeId, func(v *volume, d *node) fuse.Status {
		names := slices.Sorted(maps.Keys(d.names))
		for i := int(in.Offset); i < len(names); i++ {
			n := v.live.nodes[d.names[names[i]]]
			if !out.AddDirEntry(fuse.DirEntry{Mode: n.mode, Name: names[i], Ino: n.ino, Off: uint64(i + 1)}) {
				break
			}
		}
		return fuse.OK
	})
}

func (s *server) StatFs(_ <-chan struct{}, in *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	free := uint64(plenty)
	if v := s.volume(in.NodeId); v != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		free = v.free
	}
	out.Bsize, out.Frsize, out.NameLen = pageSize, pageSize, 255
	out.Blocks, out.Bfree, out.Bavail = plenty/pageSize, free/pageSize, free/pageSize
	return fuse.OK
}

// Calls is the RPC service through which the parent controls the server.
type Calls struct{ s *server }

// Arg is the argument of every RPC. Each method uses Volume and the fields that it needs.
type Arg struct {
	Volume uint32
	Fault  Fault
	At     int
	Seed   uint64
	Whole  bool
	Free   uint64
}

// Report describes the operations on a volume so far.
type Report struct {
	Ops     int
	Met     int // number of the first operation that the fault affected, or 0
	Hanging bool
	Trace   []string // set only if Arg.At is not zero
}

// Make creates a volume. It is empty if a.Volume is 0, and otherwise a copy or crash image of that
// volume.
func (c *Calls) Make(a *Arg, id *uint32) error {
	if c.s.refused != "" {
		return errors.New(c.s.refused)
	}
	base := newTree()
	if a.Volume != 0 {
		v, err := c.find(a)
		if err != nil {
			return err
		}
		if a.Whole {
			base = v.copy()
		} else {
			base = v.crash(a.At, a.Seed)
		}
	}
	*id = c.s.addVolume(base)
	return nil
}

func (c *Calls) find(a *Arg) (*volume, error) {
	v := c.s.volume(uint64(a.Volume) << volumeShift)
	if v == nil {
		return nil, fmt.Errorf("there is no volume %d", a.Volume)
	}
	return v, nil
}

// Report returns the status of a volume.
func (c *Calls) Report(a *Arg, r *Report) error {
	v, err := c.find(a)
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	*r = Report{Ops: len(v.journal), Met: v.met, Hanging: v.hanging}
	if a.At != 0 {
		r.Trace = slices.Clone(v.trace)
	}
	return nil
}

// Plan sets the fault of a volume; the zero value heals it.
func (c *Calls) Plan(a *Arg, _ *Report) error {
	v, err := c.find(a)
	if err == nil {
		v.plan(a.Fault)
	}
	return err
}

// Release unblocks the hanging operations of a volume.
func (c *Calls) Release(a *Arg, _ *Report) error {
	v, err := c.find(a)
	if err == nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.release()
	}
	return err
}

// SetFree sets the free space that statfs reports for a volume.
func (c *Calls) SetFree(a *Arg, _ *Report) error {
	v, err := c.find(a)
	if err == nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.free = a.Free
	}
	return err
}

// Drop deletes a volume.
func (c *Calls) Drop(a *Arg, _ *Report) error {
	c.s.mu.Lock()
	delete(c.s.volumes, a.Volume)
	c.s.mu.Unlock()
	// Invalidating the entry makes the kernel drop the volume's cached pages.
	_ = c.s.kernel.EntryNotify(fuse.FUSE_ROOT_ID, strconv.Itoa(int(a.Volume)))
	return nil
}
