package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// The checksums of a state file's pages are kept in a file beside it, which grows with
// each transaction by what that has written, after its commit, until it is written anew.
// A crash in between leaves the checksums one transaction behind, which is made up for.
// When they are further behind, as after a loss of power or when an older build has
// written the state, or belong to another file, they are of no use, and the pages get new
// ones.
//
// The file also knows the headers that the state had before, also of files whose place
// another one has taken: a state file that has one of those went back, and is damaged.
//
// A record holds, in big endian,
//
//	length of what follows the next field (4) | checksum of that (4) | transaction (8) |
//	checksum of its header (8) | number of earlier headers (4) | the checksum of each (8) |
//	runs of pages
//
// and a run its first page (8), the number of pages (4), and the checksum of each (4).
const (
	sumsSuffix = ".sums" // behind the name of the state file
	sumsMagic  = "HFSUMS1\n"
	sumsHead   = 4 + 4
	sumsFixed  = 8 + 8 + 4
	sumsRun    = 8 + 4
	// sumsSlack is how many bytes may be added, beside as many as all checksums take,
	// before the file is written anew.
	sumsSlack = 1 << 20
	// sumsFormer is how many earlier headers are known.
	sumsFormer = 256
)

// sumsFile is where checksums are kept. That something cannot be written there is no
// error of the state: the next start does without.
type sumsFile struct {
	path        string // "" once another one has taken its place
	f           *os.File
	size, limit int64 // without a size it is written anew
	synced      int64 // the size that is durable
	headers
	buf []byte
}

// headers are the checksums of the newest header of the state, and of earlier ones.
type headers struct {
	last   uint64
	former []uint64
}

// follow makes a header the newest.
func (h *headers) follow(last uint64) {
	if h.last != 0 && h.last != last {
		h.former = append(h.former[max(len(h.former)+1-sumsFormer, 0):], h.last)
	}
	h.last = last
}

// left reports whether a file with this header, and that one as the one before, if there is
// any, is one that the state has left behind.
func (h *headers) left(now, before uint64) bool {
	i := slices.Index(h.former, now)
	return i >= 0 && (i == len(h.former)-1 || before == 0 || slices.Contains(h.former, before))
}

// save keeps what the last transaction has brought. last is the checksum of its header.
func (s *pageSums) save(last uint64) {
	f := s.file
	f.follow(last)
	if !f.resume() {
		s.saveAll()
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
		s.saveAll()
		return
	}
	if _, err := f.f.WriteAt(f.buf, f.size); err != nil {
		f.close()
		return
	}
	f.size += int64(len(f.buf))
}

// saveAll writes the file anew.
func (s *pageSums) saveAll() {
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
	file, err := os.OpenFile(unfinished, os.O_RDWR|os.O_CREATE|os.O_TRUNC, dataFileMode)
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
	f.buf = nil // may be large, and is rarely needed
}

// sync makes what was kept durable, so that a loss of power takes no checksums, unless
// something is being written. flushing is the lock of who writes.
func (f *sumsFile) sync(flushing *sync.Mutex) {
	if !flushing.TryLock() {
		return
	}
	file, size := f.f, f.size
	due := file != nil && size != f.synced
	f.synced = size
	flushing.Unlock()
	if due {
		_ = file.Sync() // one that was closed meanwhile has another in its place
	}
}

// succeed has the file take the place of that of another one, whose state it replaces.
func (s *pageSums) succeed(old *pageSums, path string) {
	f, last := s.file, s.file.last
	f.path, f.headers = path, headers{old.file.last, slices.Clone(old.file.former)}
	f.follow(last)
	s.saveAll()
	old.file.close()
	old.file.path = ""
}

// close ends the use of the file, which stays.
func (f *sumsFile) close() {
	if f.f != nil {
		_ = f.f.Close()
	}
	f.f, f.size = nil, 0
}

// resume goes on behind what is kept already, and reports whether it can.
func (f *sumsFile) resume() bool {
	if f.f != nil || f.size == 0 {
		return f.f != nil
	}
	file, err := os.OpenFile(f.path, os.O_RDWR, 0)
	if err != nil {
		return false
	}
	if err := file.Truncate(f.size); err != nil { // behind it may be half a record
		_ = file.Close()
		return false
	}
	f.f = file
	return true
}

// begin, run and seal make a record.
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

// keptSums is what a file of checksums holds.
type keptSums struct {
	tx uint64
	headers
	sums []uint32
	size int64 // up to where it is whole
}

// readSums reads a file of checksums as far as it is whole. Its size is 0 when there is
// nothing in it.
func readSums(path string) (k keptSums, err error) {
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
		if bytesutil.CRC32C(0, record) != binary.BigEndian.Uint32(rest[4:]) || k.size > 0 && tx != k.tx+1 {
			break
		}
		former, runs := uint64(binary.BigEndian.Uint32(record[16:])), record[sumsFixed:]
		if former > uint64(len(runs))/8 {
			return keptSums{}, nil
		}
		for i := range former {
			k.former = append(k.former, binary.BigEndian.Uint64(runs[8*i:]))
		}
		if !k.take(runs[8*former:]) {
			return keptSums{}, nil
		}
		k.tx = tx
		k.follow(binary.BigEndian.Uint64(record[8:]))
		rest = rest[sumsHead+n:]
		k.size = int64(len(b) - len(rest))
	}
	return k, nil
}

// take takes in the runs of a record.
func (k *keptSums) take(runs []byte) bool {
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

// sumsGap bounds how many pages a transaction leaves out beyond the last one before it.
const sumsGap = 1 << 28

// renameState gives a state file another name, and its checksums with it. A crash in
// between leaves it without them.
func renameState(from, to string) error {
	if err := os.Remove(to + sumsSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := os.Rename(from+sumsSuffix, to+sumsSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		_ = os.Remove(from + sumsSuffix)
	}
	return nil
}

// removeState removes a state file and its checksums.
func removeState(path string) error {
	return errors.Join(os.RemoveAll(path+sumsSuffix), os.RemoveAll(path))
}
