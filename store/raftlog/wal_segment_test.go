package raftlog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

// unsynced is raft-wal's file system with Sync disabled.
type unsynced struct{ *walfs.FS }

type unsyncedFile struct{ types.WritableFile }

func (unsyncedFile) Sync() error { return nil }

func (fs unsynced) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := fs.FS.Create(dir, name, size)
	return unsyncedFile{f}, err
}

func (fs unsynced) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := fs.FS.OpenWriter(dir, name)
	return unsyncedFile{f}, err
}

// segmentPair holds two segments that receive the same calls. One is written by raft-wal and the
// other by segmentWriter.
type segmentPair struct {
	t      *testing.T
	info   types.SegmentInfo
	dirs   [2]string // raft-wal's, ours
	files  [2]*segment.Filer
	theirs types.SegmentWriter
	ours   *segmentWriter
}

func newSegmentPair(t *testing.T, info types.SegmentInfo) *segmentPair {
	p := &segmentPair{t: t, info: info}
	for i := range p.dirs {
		p.dirs[i] = t.TempDir()
		p.files[i] = segment.NewFiler(p.dirs[i], unsynced{walfs.New()})
	}
	var err error
	if p.theirs, err = p.files[0].Create(info); err != nil {
		t.Fatal(err)
	}
	file, err := unsynced{walfs.New()}.Create(p.dirs[1], segment.FileName(info), uint64(info.SizeLimit))
	if err != nil {
		t.Fatal(err)
	}
	p.ours = newSegmentWriter(info, file)
	t.Cleanup(p.close)
	return p
}

func (p *segmentPair) close() {
	_ = p.theirs.Close()
	_ = p.ours.Close()
}

func (p *segmentPair) path(i int) string { return filepath.Join(p.dirs[i], segment.FileName(p.info)) }

// reopen closes both segments and recovers them from disk.
func (p *segmentPair) reopen() {
	p.t.Helper()
	p.close()
	var err error
	if p.theirs, err = p.files[0].RecoverTail(p.info); err != nil {
		p.t.Fatal(err)
	}
	w, err := (&walFiles{Filer: p.files[1], dir: p.dirs[1]}).resume(p.info, p.path(1))
	if err != nil {
		p.t.Fatal(err)
	}
	p.ours = w.(*segmentWriter)
	p.ours.file = unsyncedFile{p.ours.file}
}

// both applies do to both segments and checks that the files are identical.
func (p *segmentPair) both(what string, do func(types.SegmentWriter) error) {
	p.t.Helper()
	if theirs, ours := do(p.theirs), do(p.ours); theirs != nil || ours != nil {
		p.t.Fatalf("%s: raft-wal: %v, ours: %v", what, theirs, ours)
	}
	p.compare(what)
}

func (p *segmentPair) compare(what string) {
	p.t.Helper()
	full, index, err := p.theirs.Sealed()
	ourFull, ourIndex, ourErr := p.ours.Sealed()
	if err != nil || ourErr != nil || full != ourFull || index != ourIndex || p.theirs.LastIndex() != p.ours.LastIndex() {
		p.t.Fatalf("%s: raft-wal is at entry %d, index at %d; ours at %d, index at %d (%v, %v)",
			what, p.theirs.LastIndex(), index, p.ours.LastIndex(), ourIndex, err, ourErr)
	}
	if a, b := p.bytes(0), p.bytes(1); !bytes.Equal(a, b) {
		at := 0
		for at < min(len(a), len(b)) && a[at] == b[at] {
			at++
		}
		p.t.Fatalf("%s: the files have %d and %d bytes and differ from %d on", what, len(a), len(b), at)
	}
}

func (p *segmentPair) bytes(i int) []byte {
	p.t.Helper()
	b, err := os.ReadFile(p.path(i))
	if err != nil {
		p.t.Fatal(err)
	}
	return b
}

// testWrite returns n entries with random contents of up to longest bytes each.
func testWrite(r *rand.Rand, first uint64, n, longest int) (entries []types.LogEntry) {
	for i := range n {
		b := make([]byte, 1+r.IntN(longest))
		for j := range b {
			b[j] = byte(r.Uint32())
		}
		entries = append(entries, types.LogEntry{Index: first + uint64(i), Data: b})
	}
	return entries
}

// The files are byte for byte identical, so raft-wal can read what segmentWriter writes, also in
// other releases.
func TestSegmentWriter_MatchesRaftWALFormat(t *testing.T) {
	for seed := range seed.Series(storetest.Rounds(uint64(20))) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 7))
			base := 1 + r.Uint64N(1000)
			info := types.SegmentInfo{ID: 7, BaseIndex: base, MinIndex: base, Codec: walCodecID, SizeLimit: 4 << 10 << r.IntN(9)}
			p := newSegmentPair(t, info)
			next := base
			for full := false; !full; full, _, _ = p.ours.Sealed() {
				longest := []int{8, 200, 5000, 5000, 3 * writeBufferSize}[r.IntN(5)]
				entries := testWrite(r, next, 1+r.IntN(9), longest)
				p.both(fmt.Sprintf("append %d entries at %d", len(entries), next), func(w types.SegmentWriter) error { return w.Append(entries) })
				next += uint64(len(entries))
				if full, _, _ := p.ours.Sealed(); full {
					break
				}
				switch r.IntN(8) {
				case 0, 1: // reopen with a prefix of the entries deleted
					p.info.MinIndex += r.Uint64N(next - p.info.MinIndex)
					p.reopen()
					p.compare("reopen")
				case 2:
					p.both("seal", func(w types.SegmentWriter) error { _, err := w.ForceSeal(); return err })
				}
			}
			// Open the file as raft-wal opens a sealed segment.
			info = p.info
			info.MaxIndex = next - 1
			_, info.IndexStart, _ = p.ours.Sealed()
			sealed, err := p.files[1].Open(info)
			if err != nil {
				t.Fatal(err)
			}
			defer sealed.Close()
			for i := info.MinIndex; i < next; i++ {
				want, err := p.theirs.GetLog(i)
				if err != nil {
					t.Fatal(err)
				}
				for _, from := range []types.SegmentReader{p.ours, sealed} {
					if got, err := from.GetLog(i); err != nil || !bytes.Equal(got.Bs, want.Bs) {
						t.Fatalf("entry %d reads otherwise from %T: %v", i, from, err)
					}
				}
			}
		})
	}
}

// A write that is torn at any byte is discarded completely, and the next write replaces it exactly
// as in raft-wal.
func TestSegmentWriter_ResumesAfterTornWrite(t *testing.T) {
	r := rand.New(rand.NewPCG(seed.Value(), 7))
	info := types.SegmentInfo{ID: 7, BaseIndex: 5, MinIndex: 5, Codec: walCodecID, SizeLimit: 1000}
	p := newSegmentPair(t, info)
	var acked []int64 // end offsets of the writes
	for next := uint64(5); ; next += 3 {
		entries := testWrite(r, next, 3, 60)
		p.both("append", func(w types.SegmentWriter) error { return w.Append(entries) })
		if full, _, _ := p.ours.Sealed(); full {
			break
		}
		acked = append(acked, p.ours.end)
	}
	whole := p.bytes(1)
	more := testWrite(r, 0, 2, 30)
	for cut := range p.ours.end {
		b := bytes.Clone(whole)
		clear(b[cut:])
		for i := range p.dirs {
			write(t, p.path(i), b)
		}
		p.reopen()
		writes := 0
		for writes < len(acked) && acked[writes] <= cut {
			writes++
		}
		want := uint64(0)
		if writes > 0 {
			want = 4 + 3*uint64(writes)
		}
		if got := p.ours.LastIndex(); got != want {
			t.Fatalf("cut at %d: it ends with entry %d, not %d", cut, got, want)
		}
		if full, _, _ := p.ours.Sealed(); full {
			continue // walMeta.Load would replace this segment
		}
		for i := range more {
			more[i].Index = max(want, 4) + 1 + uint64(i)
		}
		p.both(fmt.Sprintf("append behind a cut at %d", cut), func(w types.SegmentWriter) error { return w.Append(more) })
	}
}

// zeroFailer is a file that counts and fails the writes of zeroAhead.
type zeroFailer struct {
	types.WritableFile
	failures int
}

func (f *zeroFailer) WriteAt(b []byte, at int64) (int, error) {
	if &b[0] != &zeros[0] {
		return f.WritableFile.WriteAt(b, at)
	}
	f.failures++
	return 0, syscall.ENOSPC
}

func TestSegmentWriter_AppendsAlthoughZerosCannotBeWritten(t *testing.T) {
	p := newSegmentPair(t, types.SegmentInfo{ID: 7, BaseIndex: 1, MinIndex: 1, Codec: walCodecID, SizeLimit: 1 << 20})
	file := &zeroFailer{WritableFile: p.ours.file}
	p.ours.file = file
	for i, size := range []int{minZeroedWrite / 2, minZeroedWrite, 2 * maxZeroedWrite} {
		entry := types.LogEntry{Index: uint64(i + 1), Data: bytes.Repeat([]byte{1}, size)}
		p.both("append", func(w types.SegmentWriter) error { return w.Append([]types.LogEntry{entry}) })
	}
	if file.failures != 1 {
		t.Errorf("zeros followed %d writes, want only that of medium size", file.failures)
	}
}
