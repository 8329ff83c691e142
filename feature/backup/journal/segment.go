package journal

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/s2"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// A segment consists of segmentMagic, which ends with the format version, followed by blocks. Each
// block has this layout, with sizes in bytes:
//
//	from: revision (8), lineage (16) | to: the same | length (4) | payload
//
// The payload is a page of history, compressed and optionally encrypted. Each block is
// self-contained, so a writer can merge segments without the secret key.
const (
	segmentMagic = "HFJOURNAL 1\n"
	// fleetsMagic replaces segmentMagic in a segment that stores a setting that requires
	// command.ProtocolFleets. The layout is the same, but older versions would restore the setting and
	// misread it. Both lines have the same length.
	fleetsMagic = "HFJOURNAL 2\n"

	endSize   = 8 + 16
	blockHead = 2*endSize + 4

	// A block is finished once its page reaches blockSize, and a segment once it reaches
	// segmentSize.
	blockSize   = 1 << 20
	segmentSize = 16 << 20
)

type block struct {
	from, to command.PointInTime // only Revision and Lineage are stored
	payload  []byte
	fleets   bool // the block was read from a segment with fleetsMagic
}

func (b *block) append(to []byte) []byte {
	for _, m := range []command.PointInTime{b.from, b.to} {
		to, _ = hex.AppendDecode(binary.BigEndian.AppendUint64(to, m.Revision), []byte(m.Lineage))
	}
	return append(binary.BigEndian.AppendUint32(to, uint32(len(b.payload))), b.payload...)
}

// segmentBuilder collects consecutive pages of history into a segment.
type segmentBuilder struct {
	recipients       Recipients
	from, sealed, to command.PointInTime // page holds the changes from sealed to to
	data, page       []byte
}

func newSegment(after command.PointInTime, r Recipients) *segmentBuilder {
	return &segmentBuilder{recipients: r, from: after, sealed: after, to: after, data: []byte(segmentMagic)}
}

func (s *segmentBuilder) empty() bool { return s.to.Revision == s.from.Revision }
func (s *segmentBuilder) full() bool  { return len(s.data) >= segmentSize }

func (s *segmentBuilder) add(page []byte, to command.PointInTime) error {
	s.page, s.to = append(s.page, page...), to
	if len(s.page) < blockSize {
		return nil
	}
	return s.seal()
}

func (s *segmentBuilder) seal() error {
	if len(s.page) == 0 {
		return nil
	}
	if fleets, err := store.PageHasFleetSetting(s.page); err != nil {
		return err
	} else if fleets {
		copy(s.data, fleetsMagic)
	}
	var payload bytes.Buffer
	w, err := s.recipients.encrypt(&payload)
	if err != nil {
		return err
	}
	_, err = w.Write(s2.EncodeSnappy(nil, s.page))
	err = cmp.Or(err, w.Close())
	s.data = (&block{from: s.sealed, to: s.to, payload: payload.Bytes()}).append(s.data)
	s.page, s.sealed = s.page[:0], s.to
	return err
}

// put writes the segment to the store, and resets the builder for the next segment.
func (s *segmentBuilder) put(ctx context.Context, to Store, t Timeline) (File, error) {
	f := File{Kind: kindSegment, Timeline: t, From: s.from.Revision, To: s.to, Encrypted: len(s.recipients) > 0}
	if err := s.seal(); err != nil {
		return f, err
	}
	err := f.put(ctx, to, s.data)
	s.from, s.data = s.to, []byte(segmentMagic)
	return f, err
}

func (f *File) put(ctx context.Context, to Store, data []byte) error {
	f.Size = int64(len(data))
	f.name(hashOf(data))
	return putBytes(ctx, to, f.Name, data)
}

// blocks reads and verifies a segment, and returns its blocks.
func (f *File) blocks(ctx context.Context, from Store) ([]block, error) {
	return f.blocksIn(ctx, from, new(bytes.Buffer), false)
}

// blocksIn is like blocks, but reads into data. The returned blocks share data's memory. If
// trusting is set, it does not verify the checksum.
func (f *File) blocksIn(ctx context.Context, from Store, data *bytes.Buffer, trusting bool) (all []block, err error) {
	if size := int(min(f.Size, 2*segmentSize)) + bytes.MinRead; size > data.Cap() {
		if f.Size > aheadBytes {
			size *= 2 // the buffer is reused, and the next segment may be larger
		}
		*data = *bytes.NewBuffer(make([]byte, 0, size))
	}
	read := f.readRepeatably
	if trusting {
		read = f.readUnverified
	}
	if err := read(ctx, from, func(r io.Reader) error {
		data.Reset()
		_, err := data.ReadFrom(r)
		return err
	}); err != nil {
		return nil, err
	}
	fleets := bytes.HasPrefix(data.Bytes(), []byte(fleetsMagic))
	if !fleets && !bytes.HasPrefix(data.Bytes(), []byte(segmentMagic)) { // not reported as corruption, or a repair would quarantine an intact file
		return nil, fmt.Errorf("%s has a newer format than this version of Holdfast supports", f.Name)
	}
	rest := data.Bytes()[len(segmentMagic):]
	end := func(b []byte) command.PointInTime {
		return command.PointInTime{Revision: binary.BigEndian.Uint64(b), Lineage: hex.EncodeToString(b[8:endSize])}
	}
	for len(rest) > 0 {
		if len(rest) < blockHead || int(binary.BigEndian.Uint32(rest[2*endSize:])) > len(rest)-blockHead {
			return nil, f.corruptError("it is truncated in the middle of a block")
		}
		size := blockHead + int(binary.BigEndian.Uint32(rest[2*endSize:]))
		all, rest = append(all, block{end(rest), end(rest[endSize:]), rest[blockHead:size], fleets}), rest[size:]
	}
	if len(all) == 0 || all[len(all)-1].to.Lineage != f.To.Lineage {
		return nil, f.corruptError("it does not end at the position in its name")
	}
	return all, nil
}

// follows returns an error if the block's header shows that the block does not continue from the
// given point.
func (b *block) follows(f *File, at command.PointInTime) error {
	if b.from.Revision > at.Revision || (b.from.Revision == at.Revision && b.from.Lineage != at.Lineage) {
		return f.corruptError("it does not continue from revision %d of the preceding files", at.Revision)
	}
	return nil
}

// visitor holds the optional callbacks that store.ReadPage calls for each change and each revision
// of a segment.
type visitor struct {
	// base, if set, is called between the records of a base and the changes after it.
	base     func(snapfile.Info)
	change   func(*command.Change) error
	revision func(command.PointInTime)
	// unverified is a faster alternative to change, which runs while another goroutine verifies the
	// block. See store.ReadPageUnverified.
	unverified func(*command.Change) error
	// origin, if set along with unverified, follows the changes of the members.
	origin *snapfile.Origin
}

// read passes a page to the callbacks, and returns the same as store.ReadPage.
func (v visitor) read(page []byte, at command.PointInTime, through uint64) (reached command.PointInTime, err error) {
	if v.unverified == nil {
		return store.ReadPage(page, at, through, v.change, v.revision)
	}
	var verifying sync.WaitGroup
	verifying.Go(func() { reached, err = store.ReadPage(page, at, through, nil, nil) })
	failed := store.ReadPageUnverified(page, at.Revision, through, v.unverified)
	if failed == nil && v.origin != nil {
		failed = v.origin.ObservePage(page, at.Revision, through)
	}
	verifying.Wait()
	return reached, cmp.Or(err, failed) // corruption may be the reason why the callback has failed
}

// replay verifies the block and visits its revisions in the range (at.Revision, through]. It
// returns the point that it has reached.
func (b *block) replay(f *File, ids Identities, at command.PointInTime, through uint64, v visitor) (command.PointInTime, error) {
	err := b.withPage(f, ids, func(page []byte) (err error) {
		if at, err = v.read(page, at, through); err == nil && at.Revision != min(through, b.to.Revision) {
			err = f.corruptError("a block ends at revision %d, not %d", at.Revision, b.to.Revision)
		}
		return err
	})
	return at, err
}

// pageBuffers holds the buffers into which blocks are decompressed.
var pageBuffers = sync.Pool{New: func() any { return new([]byte) }}

// withPage calls use with the block's page of history, which is valid only during the call.
func (b *block) withPage(f *File, ids Identities, use func(page []byte) error) (err error) {
	packed := b.payload
	if f.Encrypted {
		r, err := ids.decrypt(bytes.NewReader(packed))
		if err == nil {
			packed, err = io.ReadAll(r)
		}
		if err != nil {
			return err
		}
	}
	page := pageBuffers.Get().(*[]byte)
	defer pageBuffers.Put(page)
	if *page, err = s2.Decode(*page, packed); err != nil {
		return f.corruptError("%v", err)
	}
	if err = use(*page); errors.Is(err, command.ErrCorrupt) {
		return f.corruptError("%v", err)
	}
	return err
}
