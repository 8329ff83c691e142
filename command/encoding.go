package command

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A command in a log entry has the format
//
//	kind (1 byte) | length of body (uvarint) | body
//
// If bit 0x80 of the kind is set, the ID's Run (8 bytes) and Seq (uvarint) follow the kind. If bit
// 0x40 is set, the length (uvarint) and the bytes of the author come next.
//
// Integers are big endian or uvarints. Strings and byte slices are a uvarint length followed by the
// bytes. The bodies of rare commands are JSON.
const (
	kindHasID = 0x80
	// kindHasAuthor was added in protocol version 3.
	kindHasAuthor = 0x40
	// hasTTL is set in the mode of a put, or in the verb of an operation, if a TTL follows its value.
	// It was added in protocol version 7.
	hasTTL = 0x80
)

// Stamp is a point in cluster time, in nanoseconds. Cluster time starts at 0 when the cluster is
// created. The leader advances it with a monotonic clock, and a new leader continues from the last
// applied stamp. So it never goes back, and changes of the wall clock do not affect it.
type Stamp int64

// Append appends the encoding of c to an entry. With an empty entry, it returns the encoding of c
// alone.
func Append(entry []byte, c Command) []byte {
	entry = append(entry, byte(c.Kind()))
	body := c.append(nil)
	entry = binary.AppendUvarint(entry, uint64(len(body)))
	return bytesutil.AppendLarge(entry, body)
}

// KindOf returns the kind of an encoded command or proposal, or 0 if encoded is empty.
func KindOf(encoded []byte) Kind {
	if len(encoded) == 0 {
		return 0
	}
	return Kind(encoded[0] &^ (kindHasID | kindHasAuthor))
}

// Decode decodes the first command in b, and returns it and the remaining bytes. The command must
// have neither an ID nor an author.
func Decode(b []byte) (c Command, rest []byte, err error) {
	r := fieldsOf(b)
	kind := Kind(r.Byte())
	if r.Err() != nil {
		return nil, nil, r.Err()
	}
	return decode(kind, r.Left)
}

// decode decodes a command of the given kind. b starts after the kind, the ID and the author.
// Unknown kinds are an error.
func decode(kind Kind, b []byte) (c Command, rest []byte, err error) {
	r := fieldsOf(b)
	body := fieldsOf(r.Bytes())
	if r.Err() != nil {
		return nil, nil, r.Err()
	}

	switch kind {
	case KindTerm:
		c = &Term{}
	case KindInit:
		v := &Init{}
		body.json(v)
		c = v
	case KindMemberSet:
		v := &MemberSet{}
		body.json(&v.Member)
		c = v
	case KindMemberRemove:
		v := &MemberRemove{Permanent: body.Byte() == 1}
		v.ID = body.rest()
		c = v
	case KindPut:
		if c, err = decodePut(&body); err != nil {
			return nil, nil, err
		}
	case KindDelete:
		v := &Delete{CAS: body.Byte() == 1, Index: body.Uvarint()}
		v.Key = body.rest()
		c = v
	case KindDeleteTree:
		c = &DeleteTree{Prefix: body.rest()}
	case KindPutMany:
		n := body.Uvarint()
		if n > uint64(len(body.Left)) {
			return nil, nil, fmt.Errorf("put-many claims %d pairs in %d bytes", n, len(body.Left))
		}
		v := &PutMany{KVs: make([]KV, 0, n)}
		for range n {
			v.KVs = append(v.KVs, KV{Flags: body.Uvarint(), Key: body.string(), Value: body.Bytes()})
		}
		c = v
	case KindCompact:
		c = &Compact{Revision: body.Uvarint()}
	case KindSessionCreate:
		v := &SessionCreate{}
		body.json(&v.Session)
		c = v
	case KindSessionDestroy:
		c = &SessionDestroy{ID: body.rest()}
	case KindSessionRevoke:
		c = &SessionDestroy{ID: body.rest(), Revoke: true}
	case KindSessionRevokeQueued:
		c = &SessionDestroy{ID: body.rest(), Revoke: true, OnlyQueued: true}
	case KindSessionExpire:
		c = &SessionDestroy{ID: body.rest(), Expired: true}
	case KindTxn:
		if c, err = decodeTxn(&body); err != nil {
			return nil, nil, err
		}
	case KindOnce:
		if c, err = decodeOnce(&body); err != nil {
			return nil, nil, err
		}
	case KindSetting:
		c = &SettingPut{CAS: body.Byte() == 1, Index: body.Uvarint(), Name: body.string(), Value: body.Bytes()}
	case KindSettings:
		c = decodeSettings(&body)
	case KindRemoteCopy:
		c = decodeRemoteCopy(&body)
	case KindMirrorSet:
		v := &MirrorSet{}
		body.json(v)
		c = v
	case KindLock:
		c = decodeLock(&body)
	case KindUnlock:
		c = &Unlock{Key: body.string(), Session: body.string()}
	case KindWithdraw:
		c = &Withdraw{Mode: WithdrawMode(body.Byte()), Key: body.string(), Session: body.string()}
	case KindRolloutStep:
		if c, err = decodeRolloutStep(&body); err != nil {
			return nil, nil, err
		}
	case KindDeploy:
		if c, err = decodeDeploy(&body); err != nil {
			return nil, nil, err
		}
	case KindDryRun:
		if c, err = decodeDryRun(&body); err != nil {
			return nil, nil, err
		}
	case KindRaiseProtocol:
		c = &RaiseProtocol{To: uint32(body.Uvarint())}
	case KindPurge:
		c = &Purge{}
	case KindAdvanceLocks:
		c = &AdvanceLocks{}
	case KindExpire:
		c = decodeExpire(&body)
	case KindAdvanceRevision:
		c = &AdvanceRevision{After: body.Uvarint()}
	case KindSetSessionDeadlines:
		c = decodeSetSessionDeadlines(&body)
	case KindQuotaSet:
		v := &QuotaSet{}
		body.json(v)
		c = v
	case KindStage:
		c = &Stage{Piece: body.Uvarint(), ID: body.string(), Data: body.Bytes()}
	case KindRestore:
		v := &Restore{Pieces: body.Uvarint(), ID: body.string()}
		if sum := body.Bytes(); len(sum) == len(v.SHA256) {
			copy(v.SHA256[:], sum)
		} else {
			body.Fail("a checksum")
		}
		c = v
	default:
		return nil, nil, fmt.Errorf("command kind %d is not supported by this version of Holdfast", kind)
	}

	if body.Err() != nil {
		return nil, nil, fmt.Errorf("command kind %d: %w", kind, body.Err())
	}
	if len(body.Left) > 0 {
		return nil, nil, fmt.Errorf("command kind %d: %d unexpected trailing bytes", kind, len(body.Left))
	}
	return c, r.Left, nil
}

func (*Term) append(b []byte) []byte           { return b }
func (c *Init) append(b []byte) []byte         { return appendJSON(b, c) }
func (c *MemberSet) append(b []byte) []byte    { return appendJSON(b, &c.Member) }
func (c *MemberRemove) append(b []byte) []byte { return append(appendBool(b, c.Permanent), c.ID...) }

func decodePut(body *reader) (*Put, error) {
	mode := body.Byte()
	c := &Put{Mode: PutMode(mode &^ hasTTL), Flags: body.Uvarint()}
	switch c.Mode {
	case PutAlways:
	case PutCAS:
		c.Index = body.Uvarint()
	case PutAcquire, PutRelease:
		c.Session = body.string()
	default:
		return nil, fmt.Errorf("put mode %d is not supported by this version of Holdfast", c.Mode)
	}
	c.Key, c.Value, c.TTL = body.string(), body.Bytes(), body.ttl(mode)
	return c, nil
}

func (c *Put) append(b []byte) []byte {
	b = append(b, byte(c.Mode)|ttlFlag(c.TTL))
	b = binary.AppendUvarint(b, c.Flags)
	switch c.Mode {
	case PutCAS:
		b = binary.AppendUvarint(b, c.Index)
	case PutAcquire, PutRelease:
		b = bytesutil.AppendText(b, c.Session)
	}
	b = bytesutil.AppendText(b, c.Key)
	return appendTTL(bytesutil.AppendText(b, c.Value), c.TTL)
}

func ttlFlag(ttl time.Duration) byte {
	if ttl == 0 {
		return 0
	}
	return hasTTL
}

func appendTTL(b []byte, ttl time.Duration) []byte {
	if ttl == 0 {
		return b
	}
	return binary.AppendUvarint(b, uint64(ttl))
}

// ttl reads a TTL if flags has the bit hasTTL.
func (r *reader) ttl(flags byte) time.Duration {
	if flags&hasTTL == 0 {
		return 0
	}
	return time.Duration(r.Uvarint())
}

func (c *Delete) append(b []byte) []byte {
	b = appendBool(b, c.CAS)
	b = binary.AppendUvarint(b, c.Index)
	return append(b, c.Key...)
}

func (c *DeleteTree) append(b []byte) []byte { return append(b, c.Prefix...) }

func (c *PutMany) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(c.KVs)))
	for _, kv := range c.KVs {
		b = binary.AppendUvarint(b, kv.Flags)
		b = bytesutil.AppendText(b, kv.Key)
		b = bytesutil.AppendText(b, kv.Value)
	}
	return b
}

func (c *Compact) append(b []byte) []byte { return binary.AppendUvarint(b, c.Revision) }

func (c *SettingPut) append(b []byte) []byte {
	b = appendBool(b, c.CAS)
	b = binary.AppendUvarint(b, c.Index)
	b = bytesutil.AppendText(b, c.Name)
	return bytesutil.AppendText(b, c.Value)
}

func (c *Stage) append(b []byte) []byte {
	b = binary.AppendUvarint(b, c.Piece)
	b = bytesutil.AppendText(b, c.ID)
	return bytesutil.AppendText(b, c.Data)
}

func (c *Restore) append(b []byte) []byte {
	b = binary.AppendUvarint(b, c.Pieces)
	b = bytesutil.AppendText(b, c.ID)
	return bytesutil.AppendText(b, c.SHA256[:])
}

// The flags in the first byte of an encoded result.
const (
	resultOK  = 1 << 0
	resultTxn = 1 << 1
	resultErr = 1 << 2
	// resultEntry means that the encoded result ends with the index and term of the log entry.
	// Older versions do not read these trailing bytes.
	resultEntry  = 1 << 3
	resultQueued = 1 << 4
	// resultExpiry means that the expiry of each record comes last, where older versions do not read it.
	resultExpiry       = 1 << 5
	resultNeedsJournal = 1 << 6
	resultFresh        = 1 << 7
)

// AppendResult encodes a result for the node that forwarded the command.
func AppendResult(b []byte, r Result) []byte {
	has := byte(0)
	if r.OK {
		has |= resultOK
	}
	if r.NeedsJournal {
		has |= resultNeedsJournal
	}
	if r.Fresh {
		has |= resultFresh
	}
	if r.Queued {
		has |= resultQueued
	}
	if r.Txn != nil {
		has |= resultTxn
	}
	switch {
	case r.Err != nil:
		has |= resultErr
	case r.Entry > 0:
		has |= resultEntry
	}
	if r.Err == nil && r.Txn != nil && slices.ContainsFunc(r.Txn.Records, func(rec Record) bool { return rec.TTL != 0 }) {
		has |= resultExpiry
	}

	b = append(b, has)
	b = binary.AppendUvarint(b, r.Revision)
	if r.Txn != nil {
		b = r.Txn.append(b)
	}
	switch {
	case r.Err != nil:
		b = append(b, EncodeError(r.Err)...)
	case r.Entry > 0:
		b = binary.AppendUvarint(binary.AppendUvarint(b, r.Entry), r.Term)
	}
	for i := 0; has&resultExpiry != 0 && i < len(r.Txn.Records); i++ {
		b = AppendExpiry(b, &r.Txn.Records[i])
	}
	return b
}

// DecodeResult is the inverse of AppendResult. Values share memory with b.
func DecodeResult(b []byte) (Result, error) {
	r := fieldsOf(b)
	has := r.Byte()
	res := Result{
		OK:           has&resultOK != 0,
		Queued:       has&resultQueued != 0,
		Fresh:        has&resultFresh != 0,
		NeedsJournal: has&resultNeedsJournal != 0,
		Revision:     r.Uvarint(),
	}
	if has&resultTxn != 0 {
		res.Txn = r.txnResult()
	}
	if has&resultEntry != 0 {
		res.Entry, res.Term = r.Uvarint(), r.Uvarint()
	}
	for i := 0; has&resultExpiry != 0 && res.Txn != nil && i < len(res.Txn.Records); i++ {
		DecodeExpiry(&r.Fields, &res.Txn.Records[i])
	}
	if r.Err() != nil {
		return Result{}, fmt.Errorf("decode result: %w", r.Err())
	}
	if has&resultErr != 0 {
		res.Err = DecodeError(r.Left)
	}
	return res, nil
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendJSON(b []byte, v any) []byte {
	return append(b, bytesutil.MustJSON(v)...)
}

// reader extends bytesutil.Fields with the field types that only commands use.
type reader struct{ bytesutil.Fields }

func fieldsOf(b []byte) reader { return reader{bytesutil.Fields{Left: b}} }

func (r *reader) string() string { return string(r.Bytes()) }

func (r *reader) rest() string {
	v := string(r.Left)
	r.Left = nil
	return v
}

func (r *reader) json(v any) {
	if err := json.Unmarshal(r.Left, v); err != nil {
		r.Fail("JSON (" + err.Error() + ")")
		return
	}
	r.Left = nil
}

// ErrUnsealed means that the data of a log entry differs from the data that was proposed.
var ErrUnsealed = errors.New("a Raft log entry was modified after it was proposed")
