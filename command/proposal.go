package command

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A Proposal is a command on its way to the log.
type Proposal struct {
	// ID is the zero ID when nobody waits for the command.
	ID ID
	// Author is encoded; nil when nobody has said who asks.
	Author  []byte
	Command Command
}

// AppendProposal adds a proposal to an entry, or to an empty slice to get its own encoding, as
// a forwarded write travels.
func AppendProposal(entry []byte, p *Proposal) []byte {
	const mostFixed = 1 + 8 + 3*binary.MaxVarintLen64
	mostHead := mostFixed + len(p.Author)
	room := 64
	if put, ok := p.Command.(*Put); ok {
		room = 16 + len(put.Session) + len(put.Key) + len(put.Value)
	}
	full := p.Command.append(make([]byte, mostHead, mostHead+room))
	body := full[mostHead:]
	head := make([]byte, 1, mostHead)
	head[0] = byte(p.Command.Kind())
	if p.ID != (ID{}) {
		head[0] |= kindHasID
		head = binary.BigEndian.AppendUint64(head, p.ID.Run)
		head = binary.AppendUvarint(head, p.ID.Seq)
	}
	if len(p.Author) > 0 {
		head[0] |= kindHasAuthor
		head = appendBytes(head, p.Author)
	}
	head = binary.AppendUvarint(head, uint64(len(body)))
	if len(entry) == 0 { // the head goes right before the body, which need not be copied
		b := full[mostHead-len(head):]
		copy(b, head)
		return b
	}
	return bytesutil.AppendLarge(append(entry, head...), body)
}

// DecodeProposal reads the first proposal of b and returns what follows it. Author, keys and
// values share memory with b.
func DecodeProposal(b []byte) (p Proposal, rest []byte, err error) {
	f := fieldsOf(b)
	kind := f.Byte()
	if kind&kindHasID != 0 {
		if run := f.Take(8); run != nil {
			p.ID = ID{Run: binary.BigEndian.Uint64(run), Seq: f.Uvarint()}
		}
	}
	if kind&kindHasAuthor != 0 {
		p.Author = f.Bytes()
	}
	if f.Err() != nil {
		return Proposal{}, nil, f.Err()
	}
	p.Command, rest, err = decode(Kind(kind&^(kindHasID|kindHasAuthor)), f.Left)
	return p, rest, err
}
