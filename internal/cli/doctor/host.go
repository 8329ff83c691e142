package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Settings holds the relevant settings of the node on this host, which need not be running.
type Settings struct {
	Edge                          bool // the node is an edge
	Node, DataDir                 string
	Listen, Join                  []string // TCP addresses
	SecretFile, CertFile, KeyFile string
}

// Host holds the information collected about this machine. The zero value has no problems.
type Host struct {
	Node string
	Edge bool `json:",omitempty"` // the node is an edge
	// BadSettings reports that a node would not start with its settings. The reason is omitted,
	// because it may quote a secret.
	BadSettings    bool
	Unsynchronized bool // the clock is not synchronized
	OpenFiles      uint64

	// FileSystem, DiskError and FreeBytes describe the disk of the data directory. FileSystem is
	// set only if it is unsuitable.
	FileSystem, DiskError string
	FreeBytes             uint64

	InUse, CannotListen, CannotReach []string
	// Exposed lists the files with secrets that all users can read.
	Exposed, CredentialErrors []string
	CertificateExpires        time.Time
}

// Examine inspects this host. If s is nil, it checks only the clock. It writes nothing.
func (h *Host) Examine(ctx context.Context, s *Settings, timeout time.Duration) {
	h.Unsynchronized = clockUnsynchronized()
	if s == nil {
		return
	}
	h.Node, h.Edge = s.Node, s.Edge
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil {
		h.OpenFiles = limit.Cur
	}
	h.examineDisk(s.DataDir)
	h.examineCredentials(s)
	h.examinePorts(ctx, s, timeout)
}

func (h *Host) examineDisk(dir string) {
	free, err := disk.Free(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir): // the node will create it
		h.examineDisk(filepath.Dir(dir))
	case err != nil:
		h.DiskError = err.Error()
	default:
		h.FreeBytes, h.FileSystem = free, unsuitableFileSystem(dir)
	}
}

func (h *Host) examineCredentials(s *Settings) {
	for _, file := range []string{s.SecretFile, s.KeyFile} {
		switch info, err := os.Stat(file); {
		case file == "":
		case err != nil:
			h.CredentialErrors = append(h.CredentialErrors, err.Error())
		case info.Mode()&0o004 != 0:
			h.Exposed = append(h.Exposed, file)
		}
	}
	if s.CertFile == "" || h.CredentialErrors != nil {
		return
	}
	if pair, err := tls.LoadX509KeyPair(s.CertFile, s.KeyFile); err != nil {
		key, _ := os.ReadFile(s.KeyFile) // err already covers an unreadable file
		h.CredentialErrors = append(h.CredentialErrors, cmp.Or(command.CheckKeyUnencrypted(key), err).Error())
	} else {
		h.CertificateExpires = pair.Leaf.NotAfter
	}
}

// examinePorts checks the listen and join addresses. It keeps the free ports open while it dials,
// because Join may include the node's own address.
func (h *Host) examinePorts(ctx context.Context, s *Settings, timeout time.Duration) {
	for _, address := range s.Listen {
		switch l, err := net.Listen("tcp", address); {
		case errors.Is(err, syscall.EADDRINUSE):
			h.InUse = append(h.InUse, address)
		case err != nil:
			h.CannotListen = append(h.CannotListen, err.Error())
		default:
			defer l.Close()
		}
	}
	var dialing sync.WaitGroup
	failures := make([]string, len(s.Join))
	for i, address := range s.Join {
		dialing.Go(func() {
			if conn, err := netdial.Dial(ctx, address, timeout); err != nil {
				failures[i] = err.Error()
			} else {
				_ = conn.Close()
			}
		})
	}
	dialing.Wait()
	h.CannotReach = slices.DeleteFunc(failures, func(f string) bool { return f == "" })
}

func (h Host) diagnose(r reporter, c Cluster) {
	if h.BadSettings {
		r.add(Critical, "settings", "export the node's variables, such as those in holdfast.env, then run holdfast agent --validate --config FILE to see the reason",
			"a node would not start with these settings and this shell's variables")
	}
	if h.Unsynchronized {
		r.add(Note, "clocks", "run chrony or systemd-timesyncd", "the clock is not synchronised")
	}
	if h.FileSystem != "" {
		r.add(Warning, "disks", "put data-dir on a local disk or a block volume", "the data directory is on %s", h.FileSystem)
	}
	if h.DiskError != "" {
		r.add(Warning, "disks", "check data-dir, or run doctor as the node's user", "%s", h.DiskError)
	}
	for _, file := range h.Exposed {
		r.add(Warning, "certificates", "chmod o-r "+file, "all users can read %s", file)
	}
	for _, failure := range h.CredentialErrors {
		r.add(Critical, "certificates", "install the correct files, or run doctor as the node's user", "%s", failure)
	}
	for _, failure := range h.CannotListen {
		r.add(Critical, "ports", "choose an address of this host", "%s", failure)
	}
	for _, failure := range h.CannotReach {
		r.add(Warning, "ports", "start that node, open the firewall, or correct the join setting", "%s", failure)
	}
	if h.Node == "" || slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Name == h.Node && n.Unexamined == "" }) {
		// Skip the remaining checks if there is no node on this host, or if the node is running. A
		// running node occupies the ports itself, and its own report covers the other checks.
		return
	}
	for _, address := range h.InUse {
		r.add(Critical, "ports", "if another program listens there, stop it or choose another port", "%s is in use, and %s has not responded", address, h.Node)
	}
	minFree, minOpen := minimums(h.Edge)
	if h.DiskError == "" && h.FreeBytes < minFree {
		r.add(Warning, "disks", moreSpace, "only %s are free", units.Bytes(h.FreeBytes))
	}
	if h.OpenFiles < minOpen {
		r.add(Warning, "limits", "raise ulimit -n", "a node started from this shell can open only %d files and connections", h.OpenFiles)
	}
	diagnoseExpiry(r, h.CertificateExpires)
}
