package transport

//lint:file-ignore SA1019 the codec carries every field the library declares, deprecated ones too

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// raftKind identifies the type of a Raft message. Each message is framed as
//
//	length of the body (4) | kind (1) | body
//
// The body holds the fields in the order in which hashicorp/raft declares them. Numbers are
// varints, and byte slices are prefixed with their length.

type raftKind uint8

const (
	// raftAppend is an AppendEntries request with entries, and raftEmptyAppend is one without.
	raftAppend      raftKind = 1
	raftEmptyAppend raftKind = 2
	raftVote        raftKind = 3
	raftPreVote     raftKind = 4
	raftInstall     raftKind = 5 // the body is followed by Size bytes of snapshot
	raftTimeoutNow  raftKind = 6
	raftResponse    raftKind = 7
	raftError       raftKind = 8 // the body is an error message
	raftCompressed  raftKind = 9 // a compressed raftAppend; see raft_compress.go
	// raftAskReceived and raftContinue continue an interrupted request; see raft_resume.go.
	raftAskReceived raftKind = 10
	raftContinue    raftKind = 11
	raftCommit      raftKind = 12 // a raftEmptyAppend that gets no response; see raft_commit.go
)

const (
	raftHeader = 5
	// maxRaftBody is the maximum size of a message body. It is far above maxAppendBytes, so only a
	// request with a single huge entry can approach it.
	maxRaftBody = 256 << 20
)

var errMessage = errors.New("invalid raft message")

// finishFrame writes the frame header into the first raftHeader bytes of b. The last argument is
// the number of additional body bytes that are not in b and are sent separately.
func finishFrame(b []byte, k raftKind, more int) error {
	n := len(b) - raftHeader + more
	if n > maxRaftBody {
		return fmt.Errorf("raft message of %d bytes is too large", n)
	}
	binary.BigEndian.PutUint32(b, uint32(n))
	b[4] = byte(k)
	return nil
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendRPCHeader(b []byte, h raft.RPCHeader) []byte {
	b = binary.AppendVarint(b, int64(h.ProtocolVersion))
	b = bytesutil.AppendText(b, h.ID)
	return bytesutil.AppendText(b, h.Addr)
}

// maxEntryHead is the maximum size of an encoded entry without its data and extensions.
const maxEntryHead = 6*binary.MaxVarintLen64 + 1

// insert is a large piece of data that is sent as part of an encoded message without being copied
// into the message's buffer. The field "at" is the offset in that buffer where the data belongs.
type insert struct {
	at   int
	data []byte
}

// largeEntry is the size at or above which an entry's data is sent as an insert.
const largeEntry = 64 << 10

// appendEntries appends an encoded AppendEntries request to b. If inserts is not nil, the data of
// large entries is added to *inserts instead of being copied.
func appendEntries(b []byte, m *raft.AppendEntriesRequest, inserts *[]insert) []byte {
	separate := func(e *raft.Log) bool { return inserts != nil && len(e.Data) >= largeEntry }
	size := 0
	for _, e := range m.Entries {
		size += len(e.Extensions) + maxEntryHead
		if !separate(e) {
			size += len(e.Data)
		}
	}
	b = bytesutil.GrowLarge(b, size) // avoid growing a large message by repeated doubling
	b = appendRPCHeader(b, m.RPCHeader)
	b = binary.AppendUvarint(b, m.Term)
	b = bytesutil.AppendText(b, m.Leader)
	b = binary.AppendUvarint(b, m.PrevLogEntry)
	b = binary.AppendUvarint(b, m.PrevLogTerm)
	b = binary.AppendUvarint(b, uint64(len(m.Entries)))
	for _, e := range m.Entries {
		b = binary.AppendUvarint(b, e.Index)
		b = binary.AppendUvarint(b, e.Term)
		b = append(b, byte(e.Type))
		if separate(e) {
			b = binary.AppendUvarint(b, uint64(len(e.Data)))
			*inserts = append(*inserts, insert{len(b), e.Data})
		} else {
			b = bytesutil.AppendText(b, e.Data)
		}
		b = bytesutil.AppendText(b, e.Extensions)
		var at int64
		if !e.AppendedAt.IsZero() {
			at = e.AppendedAt.UnixNano()
		}
		b = binary.AppendVarint(b, at)
	}
	return binary.AppendUvarint(b, m.LeaderCommitIndex)
}

// appendMessage appends an encoded Raft request or response to b.
func appendMessage(b []byte, m any) []byte {
	switch m := m.(type) {
	case *raft.AppendEntriesRequest:
		b = appendEntries(b, m, nil)
	case *raft.AppendEntriesResponse:
		b = appendRPCHeader(b, m.RPCHeader)
		b = binary.AppendUvarint(b, m.Term)
		b = binary.AppendUvarint(b, m.LastLog)
		b = appendBool(b, m.Success)
		b = appendBool(b, m.NoRetryBackoff)
	case *raft.RequestVoteRequest:
		b = appendRPCHeader(b, m.RPCHeader)
		b = binary.AppendUvarint(b, m.Term)
		b = bytesutil.AppendText(b, m.Candidate)
		b = binary.AppendUvarint(b, m.LastLogIndex)
		b = binary.AppendUvarint(b, m.LastLogTerm)
		b = appendBool(b, m.LeadershipTransfer)
	case *raft.RequestVoteResponse:
		b = appendRPCHeader(b, m.RPCHeader)
		b = binary.AppendUvarint(b, m.Term)
		b = bytesutil.AppendText(b, m.Peers)
		b = appendBool(b, m.Granted)
	case *raft.RequestPreVoteRequest:
		b = appendRPCHeader(b, m.RPCHeader)
		b = binary.AppendUvarint(b, m.Term)
		b = binary.AppendUvarint(b, m.LastLogIndex)
		b = binary.AppendUvarint(b, m.LastLogTerm)
	case *raft.RequestPreVoteResponse:
		b = appendRPCHeader(b, m.RPCHeader)
		b = binary.AppendUvarint(b, m.Term)
		b = appendBool(b, m.Granted)
	case *raft.InstallSnapshotRequest:
		b = appendRPCHeader(b, m.RPCHeader)
		b = binary.AppendVarint(b, int64(m.SnapshotVersion))
		b = binary.AppendUvarint(b, m.Term)
		b = bytesutil.AppendText(b, m.Leader)
		b = binary.AppendUvarint(b, m.LastLogIndex)
		b = binary.AppendUvarint(b, m.LastLogTerm)
		b = bytesutil.AppendText(b, m.Peers)
		b = bytesutil.AppendText(b, m.Configuration)
		b = binary.AppendUvarint(b, m.ConfigurationIndex)
		b = binary.AppendVarint(b, m.Size)
	case *raft.InstallSnapshotResponse:
		b = appendRPCHeader(b, m.RPCHeader)
		b = binary.AppendUvarint(b, m.Term)
		b = appendBool(b, m.Success)
	case *raft.TimeoutNowRequest:
		b = appendRPCHeader(b, m.RPCHeader)
	case *raft.TimeoutNowResponse:
		b = appendRPCHeader(b, m.RPCHeader)
	default:
		panic(fmt.Sprintf("transport: raft message of unknown type %T", m))
	}
	return b
}

// reader extends bytesutil.Fields with the field types of Raft messages.
type reader struct{ bytesutil.Fields }

// bytes reads a byte slice that shares memory with the body. It returns nil for an empty slice.
func (r *reader) bytes() []byte {
	if b := r.Bytes(); len(b) > 0 {
		return b
	}
	return nil
}

func (r *reader) bool() bool { return r.Byte() != 0 }

func (r *reader) header() raft.RPCHeader {
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersion(r.Varint()),
		ID:              r.bytes(),
		Addr:            r.bytes(),
	}
}

// minEntry is the minimum size of an encoded entry.
const minEntry = 6

func (r *reader) entries() []*raft.Log {
	n := r.Uvarint()
	if n > uint64(len(r.Left)/minEntry) {
		r.Fail("entries")
		return nil
	}
	if n == 0 {
		return nil
	}
	logs := make([]raft.Log, n)
	entries := make([]*raft.Log, n)
	for i := range logs {
		e := &logs[i]
		e.Index = r.Uvarint()
		e.Term = r.Uvarint()
		e.Type = raft.LogType(r.Byte())
		e.Data = r.bytes()
		e.Extensions = r.bytes()
		if at := r.Varint(); at != 0 {
			e.AppendedAt = time.Unix(0, at)
		}
		entries[i] = e
	}
	return entries
}

// decodeMessage decodes b into m, reversing appendMessage. The byte slices in m share memory with
// b.
func decodeMessage(b []byte, m any) error {
	r := &reader{bytesutil.Fields{Left: b}}
	switch m := m.(type) {
	case *raft.AppendEntriesRequest:
		m.RPCHeader = r.header()
		m.Term = r.Uvarint()
		m.Leader = r.bytes()
		m.PrevLogEntry = r.Uvarint()
		m.PrevLogTerm = r.Uvarint()
		m.Entries = r.entries()
		m.LeaderCommitIndex = r.Uvarint()
	case *raft.AppendEntriesResponse:
		m.RPCHeader = r.header()
		m.Term = r.Uvarint()
		m.LastLog = r.Uvarint()
		m.Success = r.bool()
		m.NoRetryBackoff = r.bool()
	case *raft.RequestVoteRequest:
		m.RPCHeader = r.header()
		m.Term = r.Uvarint()
		m.Candidate = r.bytes()
		m.LastLogIndex = r.Uvarint()
		m.LastLogTerm = r.Uvarint()
		m.LeadershipTransfer = r.bool()
	case *raft.RequestVoteResponse:
		m.RPCHeader = r.header()
		m.Term = r.Uvarint()
		m.Peers = r.bytes()
		m.Granted = r.bool()
	case *raft.RequestPreVoteRequest:
		m.RPCHeader = r.header()
		m.Term = r.Uvarint()
		m.LastLogIndex = r.Uvarint()
		m.LastLogTerm = r.Uvarint()
	case *raft.RequestPreVoteResponse:
		m.RPCHeader = r.header()
		m.Term = r.Uvarint()
		m.Granted = r.bool()
	case *raft.InstallSnapshotRequest:
		m.RPCHeader = r.header()
		m.SnapshotVersion = raft.SnapshotVersion(r.Varint())
		m.Term = r.Uvarint()
		m.Leader = r.bytes()
		m.LastLogIndex = r.Uvarint()
		m.LastLogTerm = r.Uvarint()
		m.Peers = r.bytes()
		m.Configuration = r.bytes()
		m.ConfigurationIndex = r.Uvarint()
		m.Size = r.Varint()
	case *raft.InstallSnapshotResponse:
		m.RPCHeader = r.header()
		m.Term = r.Uvarint()
		m.Success = r.bool()
	case *raft.TimeoutNowRequest:
		m.RPCHeader = r.header()
	case *raft.TimeoutNowResponse:
		m.RPCHeader = r.header()
	default:
		panic(fmt.Sprintf("transport: raft message of unknown type %T", m))
	}
	if r.Failed() || len(r.Left) > 0 {
		return fmt.Errorf("%w: %T of %d bytes", errMessage, m, len(b))
	}
	return nil
}
