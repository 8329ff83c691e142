package edgedb

import (
	"cmp"
	"encoding/binary"
	"os"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/sumfile"
)

// headFile stores the progress that changes no record. It is written without a sync, so it survives
// a crash of the process. After a power loss it may be older or invalid, and the replica then
// continues from its last commit.
type headFile struct {
	path string
	f    *os.File // nil until the first write
}

// progress is the content of the head file. It is valid only for the commit that it names.
type progress struct {
	commit    uint64
	head      Head
	certified int64
}

// headFileSize is the fixed size of the progress. It fits in one sector, and is written in one call. The file is
// also a revocation.File.FormerHost.
const headFileSize = 256

func (h *headFile) read() (p progress, ok bool) {
	b, _ := os.ReadFile(h.path) // the checksum decides whether enough was read
	b, err := sumfile.Leading.OpenFirst(b, headFileSize)
	if err != nil {
		return p, false
	}
	f := bytesutil.Fields{Left: b}
	p = progress{commit: f.Uvarint(), head: DecodeHead(&f), certified: f.Varint()}
	return p, !f.Failed()
}

func (h *headFile) write(p progress) (err error) {
	if h.f == nil {
		if h.f, err = os.OpenFile(h.path, os.O_RDWR|os.O_CREATE, fileMode); err != nil {
			return err
		}
	}
	b := binary.AppendUvarint(make([]byte, 0, headFileSize), p.commit)
	b = binary.AppendVarint(p.head.Append(b), p.certified)[:headFileSize-sumfile.SumSize]
	_, err = h.f.WriteAt(sumfile.Leading.Seal(b), 0)
	return err
}

func (h *headFile) close() error {
	if h.f == nil {
		return nil
	}
	return cmp.Or(h.f.Sync(), h.f.Close())
}
