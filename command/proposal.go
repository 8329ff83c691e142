package command

import (
	"encoding/binary"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A Proposal is a command with the ID and the author that are stored with it in the log.
type Proposal struct {
	// ID is zero if no node waits for the result.
	ID ID
	// Author is the encoded author, or nil if the author is unknown.
	Author  []byte
	Command Command
}

// AppendProposal appends the encoding of p to an entry. With an empty entry, it returns the
// encoding of p alone, which is how a write is forwarded to the leader.
func AppendProposal(entry []byte, p *Proposal) []byte {
	const maxFixed = 1 + 8 + 3*binary.MaxVarintLen64
	maxHead := maxFixed + len(p.Author)
	room := 64
	switch c := p.Command.(type) {
	case *Put:
		room = 32 + len(c.Session) + len(c.Key) + len(c.Value)
	case *Txn:
		for i := range c.Ops {
			op := &c.Ops[i]
			room += 32 + len(op.Session) + len(op.Key) + len(op.Value)
		}
	}
	full := p.Command.append(make([]byte, maxHead, maxHead+room))
	body := full[maxHead:]
	head := make([]byte, 1, maxHead)
	head[0] = byte(p.Command.Kind())
	if p.ID != (ID{}) {
		head[0] |= kindHasID
		head = binary.BigEndian.AppendUint64(head, p.ID.Run)
		head = binary.AppendUvarint(head, p.ID.Seq)
	}
	if len(p.Author) > 0 {
		head[0] |= kindHasAuthor
		head = bytesutil.AppendText(head, p.Author)
	}
	head = binary.AppendUvarint(head, uint64(len(body)))
	if len(entry) == 0 { // put the head right before the body, to avoid copying the body
		b := full[maxHead-len(head):]
		copy(b, head)
		return b
	}
	return bytesutil.AppendLarge(append(entry, head...), body)
}

// DecodeProposal decodes the first proposal in b, and returns it and the remaining bytes. The
// author and the values share memory with b.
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
