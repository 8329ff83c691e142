package pages

import (
	"bufio"
	"hash/fnv"
	"io"
	"os"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// maxHeaderGuesses limits RebuildHeaders to a few seconds.
const maxHeaderGuesses = 1 << 24

// RebuildHeaders returns the two meta pages for a state file that has lost both, the newer one first, or nil if it
// cannot. They are adjacent, so one torn flash page can destroy them together. The checksum file has the checksum
// of each header, which identifies its root page and freelist among those in the file.
func RebuildHeaders(file *os.File) []byte {
	k, err := ReadChecksumFile(file.Name() + ChecksumSuffix)
	if err != nil || k.Size == 0 {
		return nil
	}

	size, order := os.Getpagesize(), boltfile.ByteOrder
	var roots, freelists []uint64
	r, page := bufio.NewReader(io.NewSectionReader(file, 0, int64(len(k.sums))*int64(size))), make([]byte, size)
	for id := uint64(0); ; id++ {
		if _, err := io.ReadFull(r, page); err != nil {
			break
		}
		switch flags := order.Uint16(page[8:]); {
		case order.Uint64(page) != id:
		case flags == boltfile.FreelistPage:
			freelists = append(freelists, id)
		case flags == boltfile.LeafPage && order.Uint32(page[boltfile.PageHeader:])&boltfile.BucketElement != 0:
			roots = append(roots, id)
		}
	}

	var found []boltfile.Meta
	find := func(tx, sum uint64) {
		m, guesses := boltfile.Meta{PageSize: int64(size), TxID: tx}, 0
		for m.Pages = uint64(len(k.sums)); m.Pages > 2; m.Pages-- {
			for _, m.Root = range roots {
				for _, m.Freelist = range freelists {
					if encodeHeader(page, 0, m) == sum {
						found = append(found, m)
						return
					}
					if guesses++; guesses > maxHeaderGuesses {
						return
					}
				}
			}
		}
	}

	find(k.TxID, k.last)
	if len(k.former) > 0 { // the tear may also have destroyed the root or the metadata of the last transaction
		find(k.TxID-1, k.former[len(k.former)-1])
	}
	if len(found) == 0 {
		return nil
	}

	both := make([]byte, 2*size)
	encodeHeader(both, 0, found[0])
	encodeHeader(both[size:], 1, found[len(found)-1])
	return both
}

// encodeHeader writes m as the meta page with the given ID, and returns its checksum.
func encodeHeader(page []byte, id uint64, m boltfile.Meta) uint64 {
	order := boltfile.ByteOrder
	order.PutUint64(page, id)
	order.PutUint16(page[8:], boltfile.MetaPage)
	b := page[boltfile.PageHeader:][:0]
	for _, n := range [...]uint32{boltfile.Magic, boltfile.Version, uint32(m.PageSize), 0} {
		b = order.AppendUint32(b, n)
	}
	for _, n := range [...]uint64{m.Root, 0, m.Freelist, m.Pages, m.TxID} {
		b = order.AppendUint64(b, n)
	}
	h := fnv.New64a()
	_, _ = h.Write(b)
	order.PutUint64(page[boltfile.PageHeader+len(b):], h.Sum64())
	return h.Sum64()
}
