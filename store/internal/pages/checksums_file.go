package pages

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// The checksums of a state file's pages are saved in a file beside it. After each commit, a record
// with the checksums of the written pages is appended, and from time to time the file is rewritten.
// A crash between the commit and the append leaves the checksums one transaction behind, which the
// next start makes up for. The checksums are discarded and recomputed if they belong to another
// file, or if they are further behind, as after a power loss or after an older build has written
// the state.
//
// The file also lists the checksums of earlier headers (bbolt's meta pages), including those of
// replaced state files. A state file with one of these headers has been rolled back and counts as
// corrupt.
//
// Each record has this layout, in big-endian byte order:
//
//	length of what follows the next field (4) | checksum of that (4) | transaction (8) |
//	checksum of its header (8) | number of earlier headers (4) | the checksum of each (8) |
//	runs of pages
//
// A run is its first page (8), the number of pages (4), and the checksum of each page (4).
const (
	sumsMagic = "HFSUMS1\n"
	sumsHead  = 4 + 4
	sumsFixed = 8 + 8 + 4
	sumsRun   = 8 + 4
	// The file is rewritten once the appended records exceed the size of a full record by sumsSlack
	// bytes.
	sumsSlack = 1 << 20
	// sumsFormer is the number of earlier headers that are remembered.
	sumsFormer = 256
)

// ChecksumSuffix is appended to the name of a state file to name its checksum file.
const ChecksumSuffix = ".sums"

// sumsFile is the file in which checksums are saved. Write errors are ignored, because the next
// start can recompute the checksums.
type sumsFile struct {
	path        string // empty once the state file has been replaced
	f           *os.File
	size, limit int64 // if size is 0, the next save rewrites the file
	synced      int64 // size at the last sync
	headers
	buf []byte
}

// headers holds the checksums of the state file's newest header and of earlier headers.
type headers struct {
	last   uint64
	former []uint64
}

// push makes last the newest header.
func (h *headers) push(last uint64) {
	if h.last != 0 && h.last != last {
		h.former = append(h.former[max(len(h.former)+1-sumsFormer, 0):], h.last)
	}
	h.last = last
}

// isSuperseded reports whether a state file is an earlier version of the state, as after a lost
// write or a restore from a copy. The arguments are the checksums of the file's two meta pages, the
// newer one first. The second checksum is 0 if the older meta page is invalid.
func (h *headers) isSuperseded(now, before uint64) bool {
	i := slices.Index(h.former, now)
	return i >= 0 && (i == len(h.former)-1 || before == 0 || slices.Contains(h.former, before))
}

// save appends the checksums of the last transaction. last is the checksum of that transaction's
// header.
func (s *Checksums) save(last uint64) {
	f := s.file
	f.push(last)
	if !f.resume() {
		s.SaveAll()
		return
	}
	t := s.table.Load()
	f.begin(s.tx.Load(), nil)
	for i, n := 0, 0; i < len(s.wrote); i += n {
		for n = 1; i+n < len(s.wrote) && s.wrote[i+n] == s.wrote[i]+uint64(n); {
			n++
		}
		f.run(t, s.wrote[i], n)
	}
	f.seal()
	if f.size+int64(len(f.buf)) > f.limit {
		s.SaveAll()
		return
	}
	if _, err := f.f.WriteAt(f.buf, f.size); err != nil {
		f.close()
		return
	}
	f.size += int64(len(f.buf))
}

// SaveAll rewrites the checksum file without syncing it. Only the goroutine that writes the state
// file may call it.
func (s *Checksums) SaveAll() {
	f := s.file
	f.close()
	if f.path == "" {
		return
	}
	s.adopted.Store(false)
	t := s.table.Load()
	f.begin(s.tx.Load(), f.former)
	f.run(t, 0, len(t.sums))
	f.seal()
	unfinished := f.path + ".new"
	file, err := nofollow.OpenFile(unfinished, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return
	}
	if _, err = file.WriteAt([]byte(sumsMagic), 0); err == nil {
		_, err = file.WriteAt(f.buf, int64(len(sumsMagic)))
	}
	if err == nil {
		err = os.Rename(unfinished, f.path)
	}
	if err != nil {
		_ = file.Close()
		_ = os.Remove(unfinished)
		return
	}
	f.f, f.size, f.synced = file, int64(len(sumsMagic)+len(f.buf)), 0
	f.limit = 2*f.size + sumsSlack
	f.buf = nil // the buffer may be large and is rarely needed
}

// Sync makes the saved checksums durable, so that they survive a power loss. writer is the lock
// that the goroutine writing the state file holds. Sync does nothing if that lock is taken.
func (s *Checksums) Sync(writer *sync.Mutex) {
	f := s.file
	if !writer.TryLock() {
		return
	}
	file, size := f.f, f.size
	due := file != nil && size != f.synced
	f.synced = size
	writer.Unlock()
	if due {
		_ = file.Sync() // if it was closed meanwhile, another file has replaced it
	}
}

// Replace is called after this state file has replaced another one, whose checksums are passed as
// old. It takes over their checksum file, at path, and their list of earlier headers.
func (s *Checksums) Replace(old *Checksums, path string) {
	f, last := s.file, s.file.last
	f.path, f.headers = path, headers{old.file.last, slices.Clone(old.file.former)}
	f.push(last)
	s.SaveAll()
	old.file.close()
	old.file.path = ""
}

// close closes the file without removing it.
func (f *sumsFile) close() {
	if f.f != nil {
		_ = f.f.Close()
	}
	f.f, f.size = nil, 0
}

// resume opens the file for appending, if necessary, and reports whether appending is possible.
func (f *sumsFile) resume() bool {
	if f.f != nil || f.size == 0 {
		return f.f != nil
	}
	file, err := nofollow.OpenFile(f.path, os.O_RDWR, 0)
	if err != nil {
		return false
	}
	if err := file.Truncate(f.size); err != nil { // drop a partly written record
		_ = file.Close()
		return false
	}
	f.f = file
	return true
}

// begin starts a record in f.buf. The caller then adds pages with the run method and completes the
// record with the seal method.
func (f *sumsFile) begin(tx uint64, former []uint64) {
	f.buf = append(f.buf[:0], make([]byte, sumsHead)...)
	f.buf = binary.BigEndian.AppendUint64(f.buf, tx)
	f.buf = binary.BigEndian.AppendUint64(f.buf, f.last)
	f.buf = binary.BigEndian.AppendUint32(f.buf, uint32(len(former)))
	for _, sum := range former {
		f.buf = binary.BigEndian.AppendUint64(f.buf, sum)
	}
}

func (f *sumsFile) run(t *sumTable, first uint64, n int) {
	f.buf = slices.Grow(f.buf, sumsRun+4*n)
	f.buf = binary.BigEndian.AppendUint64(f.buf, first)
	f.buf = binary.BigEndian.AppendUint32(f.buf, uint32(n))
	for i := range uint64(n) {
		f.buf = binary.BigEndian.AppendUint32(f.buf, t.sum(first+i))
	}
}

func (f *sumsFile) seal() {
	binary.BigEndian.PutUint32(f.buf, uint32(len(f.buf)-sumsHead))
	binary.BigEndian.PutUint32(f.buf[4:], bytesutil.CRC32C(0, f.buf[sumsHead:]))
}

// SavedChecksums holds the contents of a checksum file.
type SavedChecksums struct {
	TxID uint64
	headers
	sums []uint32
	Size int64 // length of the file's valid prefix
}

// ReadChecksumFile reads a checksum file up to its first invalid record. The result's Size is 0 if
// the file has no usable record.
func ReadChecksumFile(path string) (k SavedChecksums, err error) {
	b, err := os.ReadFile(path)
	if err != nil || !bytes.HasPrefix(b, []byte(sumsMagic)) {
		return k, err
	}
	for rest := b[len(sumsMagic):]; len(rest) >= sumsHead+sumsFixed; {
		n := uint64(binary.BigEndian.Uint32(rest))
		if n < sumsFixed || n > uint64(len(rest)-sumsHead) {
			break
		}
		record := rest[sumsHead : sumsHead+n]
		tx := binary.BigEndian.Uint64(record)
		if bytesutil.CRC32C(0, record) != binary.BigEndian.Uint32(rest[4:]) || (k.Size > 0 && tx != k.TxID+1) {
			break
		}
		former, runs := uint64(binary.BigEndian.Uint32(record[16:])), record[sumsFixed:]
		if former > uint64(len(runs))/8 {
			return SavedChecksums{}, nil
		}
		for i := range former {
			k.former = append(k.former, binary.BigEndian.Uint64(runs[8*i:]))
		}
		if !k.addRuns(runs[8*former:]) {
			return SavedChecksums{}, nil
		}
		k.TxID = tx
		k.push(binary.BigEndian.Uint64(record[8:]))
		rest = rest[sumsHead+n:]
		k.Size = int64(len(b) - len(rest))
	}
	return k, nil
}

// addRuns adds the runs of one record, and reports whether they are well formed.
func (k *SavedChecksums) addRuns(runs []byte) bool {
	for len(runs) >= sumsRun {
		first, n := binary.BigEndian.Uint64(runs), uint64(binary.BigEndian.Uint32(runs[8:]))
		runs = runs[sumsRun:]
		if n > uint64(len(runs))/4 || first > uint64(len(k.sums))+sumsGap {
			return false
		}
		if more := int(first+n) - len(k.sums); more > 0 {
			k.sums = append(k.sums, make([]uint32, more)...)
		}
		for i := range n {
			k.sums[first+i] = binary.BigEndian.Uint32(runs[4*i:])
		}
		runs = runs[4*n:]
	}
	return len(runs) == 0
}

// sumsGap limits how far beyond the known pages a run of page checksums in the checksum file may
// start.
const sumsGap = 1 << 28

// RenameFile renames a state file together with its checksum file. A crash between the two renames
// leaves the state file without checksums. RenameFile does not sync the directory.
func RenameFile(from, to string) error {
	if err := os.Remove(to + ChecksumSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := os.Rename(from+ChecksumSuffix, to+ChecksumSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		_ = os.Remove(from + ChecksumSuffix)
	}
	return nil
}

// RemoveFile removes a state file and its checksum file.
func RemoveFile(path string) error {
	return errors.Join(os.RemoveAll(path+ChecksumSuffix), os.RemoveAll(path))
}

// Load loads the saved checksums of the state file at path, before bbolt opens that file. It
// verifies the header and the freelist, which bbolt reads immediately. The caller must pass true if
// the state file was just created, because any saved checksums then belong to an earlier file.
func (s *Checksums) Load(path string, made bool) error {
	k, err := ReadChecksumFile(path + ChecksumSuffix)
	if atomicfile.Scarce(err) {
		return err
	}
	s.file.headers = k.headers
	if err != nil || k.Size == 0 || made {
		return nil
	}

	p, err := boltfile.Open(path)
	if err != nil {
		return err
	}
	defer p.Close()
	var other boltfile.Meta // the previous header, if it is valid
	for i := range int64(2) {
		if m, ok, err := p.ReadMeta(i * p.PageSize); err != nil {
			return err
		} else if ok && m.TxID != p.TxID {
			other = m
		}
	}

	m := p.Meta
	switch {
	case k.TxID == p.TxID && k.last == p.Sum:
	case k.TxID+1 == p.TxID && other.TxID == k.TxID && other.Sum == k.last:
		m, s.behind = other, true // Update records the missing transaction
	case k.isSuperseded(p.Sum, other.Sum):
		return command.ErrCorrupt.With("the state file has reverted to transaction %d, but transaction %d was written", p.TxID, k.TxID)
	default:
		return nil
	}

	list, err := p.PageWithin(m.Freelist, p.Size)
	if err == nil {
		err = s.resume(&k, &m, list)
	}
	if errors.Is(err, boltfile.ErrPage) {
		if s.behind {
			return nil // the old freelist page was free, and has been reused since
		}
		err = command.ErrCorrupt.With("the state file's list of free pages is invalid")
	}
	return err
}

// VerifyFile verifies all pages of a closed state file against its saved checksums. It returns nil
// if no saved checksums belong to the file.
func VerifyFile(path string) error { return verifyFile(path, false) }

// VerifyNewFile is like VerifyFile, but for a file that a BulkFile has just written. It fails if
// the checksum of any page in use has not been saved.
func VerifyNewFile(path string) error { return verifyFile(path, true) }

var errNoChecksums = errors.New("its checksums could not be saved")

func verifyFile(path string, complete bool) error {
	s := NewChecksums(path, nil) // no page is adopted
	switch err := s.Load(path, false); {
	case err == nil && s.tx.Load() == 0 && complete:
		return errNoChecksums
	case err != nil || s.tx.Load() == 0:
		return err
	}
	p, err := boltfile.Open(path)
	if err != nil {
		return err
	}
	defer p.Close()
	t, page := s.table.Load(), make([]byte, p.PageSize)
	r := bufio.NewReaderSize(p.Reader(), 256<<10) // a mapping would count as the process's memory
	for id := range min(p.Pages, uint64(len(t.sums))) {
		if _, err := io.ReadFull(r, page); err != nil {
			return fmt.Errorf("read page %d: %w", id, err)
		}
		switch sum := t.sum(id); {
		case !t.used.has(id):
		case sum == 0 && complete:
			return errNoChecksums
		case sum != 0 && sum != pageSum(page):
			return fmt.Errorf("page %d does not match its checksum", id)
		}
	}
	return nil
}
