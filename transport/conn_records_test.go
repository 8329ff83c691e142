package transport

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// bufferConn is a connection backed by a buffer. If lazy is set, most writes accept only part of
// the data and then report a timeout.
type bufferConn struct {
	net.Conn
	bytes.Buffer
	lazy *rand.Rand
}

func (t *bufferConn) Write(b []byte) (int, error) {
	if t.lazy == nil || t.lazy.IntN(3) == 0 {
		return t.Buffer.Write(b)
	}
	n, _ := t.Buffer.Write(b[:t.lazy.IntN(len(b))])
	return n, os.ErrDeadlineExceeded
}

func (t *bufferConn) Read(b []byte) (int, error) { return t.Buffer.Read(b) }

func TestRecords_RoundTripWithPartialWrites(t *testing.T) {
	rng := rand.New(rand.NewPCG(seed.Value(), 2))
	var sent []byte
	line := &bufferConn{lazy: rng}
	in, out := &recordReader{sum: 1}, &recordWriter{sum: 1}
	var taken atomic.Uint64
	for _, size := range []int{1, 0, 7, 4 << 10, smallRecord, smallRecord + 1, maxRecord, 3*maxRecord + 5, 2, initialRecordBuffer - recordHead, 100} {
		b := make([]byte, size)
		for i := range b {
			b[i] = byte(rng.Uint32())
		}
		sent = append(sent, b...)
		for done := 0; done < len(b); {
			n, err := out.write(line, b[done:], &taken)
			done += n
			if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatal(err)
			}
		}
	}
	if n := taken.Load(); n != uint64(line.Len()) {
		t.Errorf("%d bytes counted, %d are there", n, line.Len())
	}
	var got []byte
	for b := make([]byte, 100_000); ; {
		n, err := in.read(line, b[:1+rng.IntN(len(b))])
		got = append(got, b[:n]...)
		if err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(got, sent) {
		t.Errorf("%d bytes were sent, other %d came", len(sent), len(got))
	}
}

// Whichever bit is flipped in transit, the reader returns only data that was sent.
func TestRecords_DetectEveryFlippedBit(t *testing.T) {
	const sent = "one two three"
	line, out := &bufferConn{}, &recordWriter{sum: 1}
	for _, word := range strings.SplitAfter(sent, " ") {
		if _, err := out.write(line, []byte(word), new(atomic.Uint64)); err != nil {
			t.Fatal(err)
		}
	}
	for bit := range 8 * line.Len() {
		changed := bytes.Clone(line.Bytes())
		changed[bit/8] ^= 1 << (bit % 8)
		from, in := &bufferConn{Buffer: *bytes.NewBuffer(changed)}, &recordReader{sum: 1}
		var got []byte
		var err error
		for b := make([]byte, 100); err == nil; {
			var n int
			n, err = in.read(from, b)
			got = append(got, b[:n]...)
		}
		if !strings.HasPrefix(sent, string(got)) || err == io.EOF {
			t.Fatalf("bit %d: read %q, %v", bit, got, err)
		}
	}
}

func TestGreeting_DetectsEveryFlippedBit(t *testing.T) {
	var line bytes.Buffer
	g := greeting{Hello: hello("a"), Want: "b", Packs: true, Records: true}
	g.Starts = 7
	if _, err := writeGreeting(&line, purposeCall, g); err != nil {
		t.Fatal(err)
	}
	if p, back, err := readGreeting(bytes.NewReader(line.Bytes())); err != nil || p != purposeCall || back.Hello != g.Hello || back.sum == 0 {
		t.Fatal(p, back, err)
	}
	for bit := range 8 * line.Len() {
		changed := bytes.Clone(line.Bytes())
		changed[bit/8] ^= 1 << (bit % 8)
		if p, back, err := readGreeting(bytes.NewReader(changed)); err == nil {
			t.Fatalf("bit %d: read %v, %+v", bit, p, back)
		}
	}
}

// A link that flips bits causes retries, but never a wrong response.
func TestRecords_ProtectCallsAndReplication(t *testing.T) {
	bk := newAddrBook()
	a := start(t, bk, testConfig(t, bk, hello("a")), nil)
	b := start(t, bk, testConfig(t, bk, hello("b")), nil)
	var passed, flipped atomic.Int64
	r := newRelay(t, b.Addr(), func(_ bool, data []byte) int {
		if len(data) > 300 && passed.Add(1)%3 == 0 { // longer than any greeting
			data[len(data)/2] ^= 4
			flipped.Add(1)
		}
		return len(data)
	})
	bk.set("b", r.addr())
	entry := bytes.Repeat([]byte("value "), 100)
	go func() {
		for {
			select {
			case rpc := <-b.Consumer():
				req := rpc.Command.(*raft.AppendEntriesRequest)
				if !bytes.Equal(req.Entries[0].Data, entry) {
					t.Error("a changed entry reached Raft")
				}
				rpc.Respond(&raft.AppendEntriesResponse{Success: true, LastLog: req.Entries[0].Index}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	for i := range uint64(60) {
		if response, err := a.Call(within(t, testTimeout), "b", 1, entry); err == nil && !bytes.Equal(response, entry) {
			t.Errorf("call %d was answered with %q", i, response)
		}
		req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: i, PrevLogTerm: 1, Entries: []*raft.Log{{Index: i + 1, Term: 1, Data: entry}}}
		var resp raft.AppendEntriesResponse
		if err := a.AppendEntries("b", "", req, &resp); err == nil && resp.LastLog != i+1 {
			t.Errorf("entry %d: answer %+v", i+1, resp)
		}
	}
	if flipped.Load() < 10 {
		t.Errorf("only %d bits were changed", flipped.Load())
	}
}

// A peer from a release without records can still connect, and is sent no records.
func TestRecords_AreNotUsedWithOlderPeer(t *testing.T) {
	bk := newAddrBook()
	a := start(t, bk, testConfig(t, bk, hello("a")), nil)
	c, err := net.Dial("tcp", a.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(testTimeout))
	body, err := json.Marshal(struct {
		command.Hello
		Want  string `json:"want,omitempty"`
		Packs bool   `json:"packs,omitempty"`
	}{hello("old"), "a", true})
	if err != nil {
		t.Fatal(err)
	}
	preface := binary.BigEndian.AppendUint32([]byte{'H', 'F', 'D', 'T', protocolVersion, byte(purposeWatch)}, uint32(len(body)))
	if _, err := c.Write(append(preface, body...)); err != nil {
		t.Fatal(err)
	}
	if _, g, err := readGreeting(c); err != nil || g.ID != "a" {
		t.Fatal(g, err)
	}
	if _, err := c.Write(binary.BigEndian.AppendUint64(nil, 42)); err != nil {
		t.Fatal(err)
	}
	if stamp, _, err := readPong(c); err != nil || stamp != 42 {
		t.Errorf("ping 42 was answered with %d, %v", stamp, err)
	}
}

// BenchmarkRecords measures the cost of checksums by sending data over loopback with and without
// records.
func BenchmarkRecords(b *testing.B) {
	for _, size := range []int{300, 16 << 10, 1 << 20} {
		for _, how := range []string{"plain", "records"} {
			b.Run(fmt.Sprintf("bytes=%d/%s", size, how), func(b *testing.B) {
				l, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					b.Fatal(err)
				}
				defer l.Close()
				from, err := net.Dial("tcp", l.Addr().String())
				if err != nil {
					b.Fatal(err)
				}
				defer from.Close()
				to, err := l.Accept()
				if err != nil {
					b.Fatal(err)
				}
				defer to.Close()
				sender, receiver := &conn{Conn: from, t: new(Transport)}, &conn{Conn: to, t: new(Transport)}
				if how == "records" {
					sender.useRecords(1, 2, true)
					receiver.useRecords(1, 2, false)
				}
				go func() {
					message := make([]byte, size)
					for { // until the connection is closed
						if _, err := sender.Write(message); err != nil {
							return
						}
					}
				}()
				b.SetBytes(int64(size))
				r, message := bufio.NewReaderSize(receiver, raftReadBuffer), make([]byte, size)
				for b.Loop() {
					if _, err := io.ReadFull(r, message); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
