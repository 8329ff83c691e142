package command

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// TxnOp is one operation of a transaction. The verb decides which of the other fields are used.
type TxnOp struct {
	Verb    Verb
	Key     string // a prefix if Verb.IsTree
	Value   []byte
	Flags   uint64
	Index   uint64
	Session string
	// TTL is like Put.TTL for the verbs that set a value. VerbIncr gives it to a key that has no TTL.
	// For VerbRenew, it replaces the key's TTL unless it is zero.
	TTL time.Duration
	// Incr is set for VerbIncr, and nil for all other verbs.
	Incr *Increment
}

// Txn atomically applies operations in order. Each operation sees the effects of the earlier ones.
// If any operation fails, none takes effect.
type Txn struct{ Ops []TxnOp }

// Kind implements Command.
func (*Txn) Kind() Kind { return KindTxn }

// TxnResult is the outcome of a transaction.
type TxnResult struct {
	// Records holds the records that the operations returned, in order. It is empty if an operation
	// failed. Only records from the get verbs and from VerbIncr have a Value.
	Records []Record
	// Errors lists all operations that failed.
	Errors []TxnError
}

// TxnError describes why one operation of a transaction failed.
type TxnError struct {
	Op   int // index of the operation, starting at 0
	What string
}

// Unchanged evaluates the condition of a check-and-set with the given index. If the key exists, its
// ModifyRevision, passed as modified, must equal the index. If the key does not exist, the index
// must be 0.
func Unchanged(index, modified uint64, exists bool) bool {
	if !exists {
		return index == 0
	}
	return index != 0 && modified == index
}

// Check returns the reason why the operation fails on rec, the current record of its key, or an
// empty string if it does not fail. exists is false if the key has no record. Check does not cover
// conditions that depend on other state, namely the existence of a session and the lock-delay.
func (op *TxnOp) Check(rec *Record, exists bool) string {
	missing := func() string { return fmt.Sprintf("key %s%s", Quote(op.Key), keyMissing) }
	switch op.Verb {
	case VerbCAS:
		if !Unchanged(op.Index, rec.ModifyRevision, exists) {
			return fmt.Sprintf("failed to set key %s, index is stale", Quote(op.Key))
		}
	case VerbLock:
		if exists && rec.Session != "" && rec.Session != op.Session {
			return fmt.Sprintf("failed to lock key %s, lock is already held", Quote(op.Key))
		}
	case VerbUnlock:
		if !exists || rec.Session == "" || rec.Session != op.Session {
			return fmt.Sprintf("failed to unlock key %s, lock isn't held, or is held by another session", Quote(op.Key))
		}
	case VerbGet:
		if !exists {
			return missing()
		}
	case VerbRenew:
		if !exists {
			return missing()
		}
		if rec.TTL == 0 && op.TTL == 0 {
			return fmt.Sprintf("%s%s, it has no TTL", failedRenew, Quote(op.Key))
		}
	case VerbCheckIndex:
		if !exists {
			return missing()
		}
		if rec.ModifyRevision != op.Index {
			return fmt.Sprintf("failed index check for key %s, current modify index %d != %d", Quote(op.Key), rec.ModifyRevision, op.Index)
		}
	case VerbCheckSession:
		if !exists {
			return missing()
		}
		if rec.Session != op.Session {
			return fmt.Sprintf("failed session check for key %s, current session %s != %s", Quote(op.Key), Quote(rec.Session), Quote(op.Session))
		}
	case VerbCheckNotExists:
		if exists {
			return fmt.Sprintf("key %s exists", Quote(op.Key))
		}
	case VerbDeleteCAS:
		if exists && !Unchanged(op.Index, rec.ModifyRevision, exists) {
			return fmt.Sprintf("failed to delete key %s, index is stale", Quote(op.Key))
		}
	}
	return ""
}

// Run calls the given function for each operation in order, and collects the results. The function
// returns either the operation's records or the reason why the operation fails. Run continues after
// a failed operation. If the function returns an error, Run stops and returns that error.
func (c *Txn) Run(do func(i int, op *TxnOp) (recs []Record, what string, err error)) (*TxnResult, error) {
	t := &TxnResult{}
	for i := range c.Ops {
		recs, what, err := do(i, &c.Ops[i])
		switch {
		case err != nil:
			return nil, err
		case what != "":
			t.Errors = append(t.Errors, TxnError{Op: i, What: what})
		default:
			t.Records = append(t.Records, recs...)
		}
	}
	if t.Errors != nil {
		t.Records = nil
	}
	return t, nil
}

// Read evaluates a read-only transaction on v. It returns an error only if v does.
func (c *Txn) Read(v View) (*TxnResult, error) {
	return c.Run(func(_ int, op *TxnOp) ([]Record, string, error) { return op.Read(viewReader{v}) })
}

// Cost returns the total [Record.Cost] of the records that the transaction would return if it ran
// on v. It stops counting once the total exceeds MaxAnswer.
func (c *Txn) Cost(v View) (int64, error) {
	cost := func(records, bytes uint64) int64 { return int64(records*keyrecord.BaseCost + bytes) }
	records, bytes, err := c.Gives(v, func(records, bytes uint64) bool { return cost(records, bytes) > MaxAnswer })
	return cost(records, bytes), err
}

// Gives returns the number of records that the transaction would return if it ran on v, and the
// total size of their keys and values. It stops counting once the callback returns true.
func (c *Txn) Gives(v View, enough func(records, bytes uint64) bool) (records, bytes uint64, err error) {
	for i := range c.Ops {
		var n, size uint64
		switch op := &c.Ops[i]; {
		case op.Verb == VerbGetTree && !c.deletedBefore(i):
			n, size, err = v.TreeSize(op.Key)
		case op.Verb == VerbGet || op.Verb == VerbGetOrEmpty:
			var rec Record
			if rec, err = v.Get(op.Key); errors.Is(err, ErrKeyNotFound) {
				err = nil
			}
			n, size = 1, uint64(len(rec.Key)+len(rec.Value))
		}
		records, bytes = records+n, bytes+size
		if err != nil || enough(records, bytes) {
			break
		}
	}
	return records, bytes, err
}

// deletedBefore reports whether an earlier operation deletes all keys that operation i reads.
func (c *Txn) deletedBefore(i int) bool {
	return slices.ContainsFunc(c.Ops[:i], func(op TxnOp) bool {
		return op.Verb == VerbDeleteTree && strings.HasPrefix(c.Ops[i].Key, op.Key)
	})
}

// TxnReader provides the state that an operation of a transaction reads, including the effects of
// the earlier operations.
type TxnReader interface {
	// Get returns the record of a key. ok is false if the key does not exist.
	Get(key string) (rec Record, ok bool, err error)
	// Scan calls fn for each record whose key starts with prefix, in ascending byte
	// order, until fn returns false.
	Scan(prefix string, fn func(Record) bool) error
}

type viewReader struct{ v View }

func (r viewReader) Get(key string) (rec Record, ok bool, err error) {
	rec, err = r.v.Get(key)
	if errors.Is(err, ErrKeyNotFound) {
		return Record{}, false, nil
	}
	return rec, err == nil, err
}

func (r viewReader) Scan(prefix string, fn func(Record) bool) error {
	return r.v.Scan(prefix, "", fn)
}

// Read evaluates an operation that does not write. It returns the operation's records or, if the
// operation fails, a string that gives the reason.
func (op *TxnOp) Read(from TxnReader) (recs []Record, what string, err error) {
	if op.Verb == VerbGetTree {
		err = from.Scan(op.Key, func(rec Record) bool {
			recs = append(recs, rec)
			return true
		})
		return recs, "", err
	}
	if op.Verb == VerbCheckTree {
		err = from.Scan(op.Key, func(rec Record) bool {
			if rec.ModifyRevision > op.Index {
				what = fmt.Sprintf("key %s was written after index %d", Quote(rec.Key), op.Index)
			}
			return what == ""
		})
		return nil, what, err
	}
	rec, exists, err := from.Get(op.Key)
	if err != nil {
		return nil, "", err
	}
	if what = op.Check(&rec, exists); what != "" {
		return nil, what, nil
	}
	switch op.Verb {
	case VerbGet, VerbGetOrEmpty:
		if !exists {
			rec = Record{Key: op.Key, Flags: op.Flags}
		}
	case VerbCheckIndex, VerbCheckSession:
		rec.Value = nil
	case VerbCheckNotExists:
		return nil, "", nil
	default:
		return nil, "", fmt.Errorf("no rule says how %v reads", op.Verb)
	}
	return []Record{rec}, "", nil
}

func (c *Txn) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(c.Ops)))
	for i := range c.Ops {
		op := &c.Ops[i]
		b = append(b, byte(op.Verb)|ttlFlag(op.TTL))
		b = binary.AppendUvarint(b, op.Flags)
		b = binary.AppendUvarint(b, op.Index)
		b = bytesutil.AppendText(b, op.Session)
		b = bytesutil.AppendText(b, op.Key)
		b = appendTTL(bytesutil.AppendText(b, op.Value), op.TTL)
		if inc := op.Incr; inc != nil {
			b = binary.AppendVarint(binary.AppendVarint(binary.AppendVarint(b, inc.Delta), inc.Min), inc.Max)
		}
	}
	return b
}

func decodeTxn(body *reader) (*Txn, error) {
	n := body.Uvarint()
	if n > uint64(len(body.Left)) {
		return nil, fmt.Errorf("transaction claims %d operations in %d bytes", n, len(body.Left))
	}
	c := &Txn{Ops: make([]TxnOp, 0, n)}
	for range n {
		verb := body.Byte()
		op := TxnOp{Verb: Verb(verb &^ hasTTL), Flags: body.Uvarint(), Index: body.Uvarint(), Session: body.string(), Key: body.string(), Value: body.Bytes()}
		op.TTL = body.ttl(verb)
		if op.Verb == VerbIncr {
			op.Incr = &Increment{Delta: body.Varint(), Min: body.Varint(), Max: body.Varint()}
		}
		if body.Err() == nil && !op.Verb.isDeclared() {
			return nil, fmt.Errorf("transaction verb %d is not supported by this version of Holdfast", op.Verb)
		}
		c.Ops = append(c.Ops, op)
	}
	return c, nil
}

// append appends the encoding of t, which follows the flags and the revision in an encoded Result.
func (t *TxnResult) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(t.Records)))
	for i := range t.Records {
		r := &t.Records[i]
		b = bytesutil.AppendText(b, r.Key)
		for _, n := range [...]uint64{r.Flags, r.LockIndex, r.CreateRevision, r.ModifyRevision} {
			b = binary.AppendUvarint(b, n)
		}
		b = bytesutil.AppendText(b, r.Session)
		b = bytesutil.AppendText(b, r.Value)
	}
	b = binary.AppendUvarint(b, uint64(len(t.Errors)))
	for _, e := range t.Errors {
		b = binary.AppendUvarint(b, uint64(e.Op))
		b = bytesutil.AppendText(b, e.What)
	}
	return b
}

func (r *reader) txnResult() *TxnResult {
	t := &TxnResult{}
	for n := r.Uvarint(); n > 0 && !r.Failed(); n-- {
		rec := Record{
			Key:            r.string(),
			Flags:          r.Uvarint(),
			LockIndex:      r.Uvarint(),
			CreateRevision: r.Uvarint(),
			ModifyRevision: r.Uvarint(),
			Session:        r.string(),
			Value:          r.Bytes(),
		}
		t.Records = append(t.Records, rec)
	}
	for n := r.Uvarint(); n > 0 && !r.Failed(); n-- {
		t.Errors = append(t.Errors, TxnError{Op: int(r.Uvarint()), What: r.string()})
	}
	return t
}

// ChecksHolder reports whether op requires a session to hold the lock on its key.
func (op *TxnOp) ChecksHolder() bool { return op.Verb == VerbCheckSession && op.Session != "" }

// DescribeUnclaimed explains why op fails although its key names its session.
func (op *TxnOp) DescribeUnclaimed() string {
	return fmt.Sprintf("failed session check for key %s, session %s has not claimed the lock", Quote(op.Key), Quote(op.Session))
}
