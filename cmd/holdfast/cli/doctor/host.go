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
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/disk"
)

// The least that a node should have at its start. An edge has no Raft log, and serves few clients.
const (
	minFreeBytes, minEdgeFreeBytes = 1 << 30, 64 << 20
	minOpenFiles, minEdgeOpenFiles = 8192, 1024
	minCertificateLife             = 7 * 24 * time.Hour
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

	address string // the client address of the node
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

func (h Host) diagnose(r *report, c Cluster) {
	const host = "host"
	if h.BadSettings {
		r.add(badSettings, host, "")
	}
	if h.Unsynchronized {
		r.add(unsynchronized, host, "")
	}
	if h.FileSystem != "" {
		r.add(badDisk, host, "it is on %s", h.FileSystem)
	}
	if h.DiskError != "" {
		r.add(badDisk, host, "%s", h.DiskError)
	}

	addEach := func(k condition.Kind, causes []string) {
		for _, cause := range causes {
			r.add(k, host, "%s", cause)
		}
	}
	addEach(exposedSecret, h.Exposed)
	addEach(badCredentials, h.CredentialErrors)
	addEach(cannotListen, h.CannotListen)
	addEach(cannotJoin, h.CannotReach)

	if h.Node == "" || slices.ContainsFunc(c.Nodes, h.runs) {
		return // A running node occupies the ports itself, and its own report covers the other checks.
	}
	for _, address := range h.InUse {
		r.add(cannotListen, host, "%s is in use, and %s has not responded", address, h.Node)
	}

	var minFree, minOpen uint64 = minFreeBytes, minOpenFiles
	if h.Edge {
		minFree, minOpen = minEdgeFreeBytes, minEdgeOpenFiles
	}
	if h.DiskError == "" && h.FreeBytes < minFree {
		r.add(badDisk, host, "only %s are free", units.Bytes(h.FreeBytes))
	}
	if h.OpenFiles < minOpen {
		r.add(fewOpenFiles, host, "a node started from this shell can open only %d files and connections", h.OpenFiles)
	}

	switch left := time.Until(h.CertificateExpires); {
	case h.CertificateExpires.IsZero():
	case left <= 0:
		r.add(badCredentials, host, "the certificate expired on %s", h.CertificateExpires.Format(time.DateOnly))
	case left < minCertificateLife:
		r.add(expiringCertificate, host, "%.0f hours are left", left.Hours())
	}
}

// runs reports whether n is this host's node, and has responded. A node that rejects doctor does not give its name.
func (h Host) runs(n Node) bool {
	return !n.silent && (n.Name == h.Node || (n.Name == "" && n.Address == h.address))
}
