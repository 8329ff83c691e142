package agenttest

import (
	"bytes"
	"compress/flate"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// tap records the connections that a host dials.
type tap struct {
	mu      sync.Mutex
	dialed  []string
	streams []*bytes.Buffer // the bytes received on each connection
	// Recording is set before the host starts, if the test needs the streams.
	Recording bool
}

type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

func (t *tap) dialer(dial dialFunc) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		received := &bytes.Buffer{}
		t.mu.Lock()
		t.dialed, t.streams = append(t.dialed, address), append(t.streams, received)
		t.mu.Unlock()
		conn, err := dial(ctx, address)
		if err != nil || !t.Recording {
			return conn, err
		}
		return &tappedConn{conn, t, received}, nil
	}
}

type tappedConn struct {
	net.Conn
	tap      *tap
	received *bytes.Buffer
}

func (c *tappedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.tap.mu.Lock()
	defer c.tap.mu.Unlock()
	c.received.Write(b[:n])
	return n, err
}

// Addresses returns the address of each attempt to connect.
func (t *tap) Addresses() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.dialed)
}

// Received returns everything that has arrived on the links of an edge without TLS: the raw bytes,
// followed by the decoded body of each frame.
func (t *tap) Received() (all []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.streams {
		all = append(all, s.Bytes()...)
		frames := &bytesutil.Fields{Left: withoutRecords(s.Bytes())}
		for len(frames.Left) > 0 && !frames.Failed() {
			kind, _, _, body := frames.Byte(), frames.Byte(), frames.Uvarint(), frames.Bytes()
			if kind&0x80 != 0 {
				body, _ = io.ReadAll(flate.NewReader(bytes.NewReader(body)))
			}
			var plan struct{ Catalog []byte } // in base64
			_ = json.Unmarshal(body, &plan)
			all = append(append(all, body...), plan.Catalog...)
		}
	}
	return all
}

// withoutRecords returns the data in the records that follow the greeting.
func withoutRecords(b []byte) (data []byte) {
	const preface, recordHead = 10, 8
	if len(b) < preface {
		return nil
	}
	b = b[min(preface+int(binary.BigEndian.Uint32(b[preface-4:])), len(b)):]
	for len(b) >= recordHead {
		end := min(recordHead+int(binary.BigEndian.Uint32(b)), len(b))
		data, b = append(data, b[recordHead:end]...), b[end:]
	}
	return data
}

// DiskContents returns the contents of all files in the host's data directory.
func (h *Host) DiskContents() (all []byte) {
	h.World.Helper()
	h.World.Must(filepath.WalkDir(h.Config.DataDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		all = append(all, b...)
		return err
	}))
	return all
}
