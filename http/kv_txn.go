package http

import (
	"cmp"
	"encoding/base64"
	"errors"
	nethttp "net/http"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/http/internal/kvjson"
)

const (
	// maxTxnOps is the maximum number of operations in a transaction. Vault probes for this limit.
	maxTxnOps = 128
	// maxTxnBody is the largest body of a transaction in bytes, unless Config.MaxValue is raised.
	maxTxnBody = 512 << 10
)

// txnBodyLimit returns the largest body of a transaction. A raised MaxValue makes room for a value of that size, because
// Vault writes every value with a transaction.
func (s *Server) txnBodyLimit() int64 {
	if s.cfg.MaxValue <= command.DefaultMaxValue {
		return maxTxnBody
	}
	return int64(base64.StdEncoding.EncodedLen(int(s.cfg.MaxValue))) + recordAllowance
}

// txn is the state of one transaction request.
type txn struct {
	x   *Exchange
	ops []command.TxnOp
	// indexes holds the position of each operation in the request, which may also contain empty
	// elements.
	indexes []int
	writes  bool
	// errors lists the failed operations.
	errors []command.TxnError
}

const hintTxnSize = "write the keys in one revision with PUT /v1/deploy/PREFIX or holdfast kv sync, or split the transaction"

// putTxn serves PUT /v1/txn.
func (s *Server) putTxn(x *Exchange) error {
	body, err := x.ReadBody(s.txnBodyLimit(), "Transaction is too large", hintTxnSize+", or raise --max-value on every node")
	x.chooseEncoding()
	t := txn{x: x}
	if err == nil {
		err = t.decode(body)
	}
	switch {
	case err != nil:
		return err
	case len(t.errors) > 0:
		return t.appendErrors()
	case t.writes, x.effects == onlyChecked:
		return t.write()
	default:
		return t.read()
	}
}

// decode parses the operations. It returns an error for a malformed request, and adds the failures
// of individual operations to t.errors.
func (t *txn) decode(body []byte) error {
	elements, err := decodeTxn(body)
	if err != nil {
		return BadRequest("Failed to parse body: " + err.Error())
	}
	if len(elements) > maxTxnOps {
		return TooLarge("Transaction contains too many operations ("+strconv.Itoa(len(elements))+" > "+strconv.Itoa(maxTxnOps)+")", hintTxnSize)
	}
	t.ops, t.indexes = make([]command.TxnOp, 0, len(elements)), make([]int, 0, len(elements))
	for i := range elements {
		if err := t.add(i, &elements[i]); err != nil {
			return err
		}
	}
	return nil
}

// add validates and appends the operation at the given index of the request.
func (t *txn) add(index int, e *txnElement) error {
	reject := func(what string) { t.errors = append(t.errors, command.TxnError{Op: index, What: what}) }
	if e.Node || e.Service || e.Check {
		reject("unknown operation type")
		return nil
	}
	kv := e.KV
	if kv == nil {
		return nil
	}

	if err := CheckScope(kv.Namespace, kv.Partition); err != nil {
		return err
	}
	if kv.Verb != command.VerbGetTree.String() && kv.Verb != command.VerbDeleteTree.String() {
		kv.Key = t.x.KeyOf(kv.Key)
	}
	if err := CheckKey(kv.Key); err != nil {
		return err
	}

	op := command.TxnOp{Key: kv.Key, Flags: kv.Flags, Index: kv.Index, Session: kv.Session}
	if kv.Value != "" {
		var err error
		if op.Value, err = base64.StdEncoding.DecodeString(kv.Value); err != nil {
			return BadRequest("Failed to parse body: value of operation " + strconv.Itoa(index) + ": " + err.Error())
		}
		if limit := t.x.s.cfg.MaxValue; int64(len(op.Value)) > limit {
			return valueTooLarge(kv.Key, SizesOf(int64(len(op.Value)), limit))
		}
	}

	var known bool
	switch op.Verb, known = command.VerbNamed(kv.Verb); {
	case !known:
		reject("unknown KV operation: " + kv.Verb)
	case kv.Key == "" && op.Verb != command.VerbDeleteTree:
		reject("Must provide key")
	default:
		if err := kv.addArguments(&op); err != nil {
			reject(err.Error())
		}
	}
	t.ops, t.indexes = append(t.ops, op), append(t.indexes, index)
	t.writes = t.writes || op.Verb.Writes()
	return nil
}

// addArguments sets the TTL and the increment of op. It rejects the fields that its verb would ignore.
func (kv *txnKV) addArguments(op *command.TxnOp) (err error) {
	hasWriteFields := len(op.Value) > 0 || op.Flags != 0 || op.Index != 0 || op.Session != ""
	switch {
	case kv.TTL != nil && *kv.TTL != "" && !op.Verb.TakesTTL():
		return errors.New("TTL does not apply to the verb " + kv.Verb)
	case op.Verb != command.VerbIncr && cmp.Or(kv.Delta, kv.Min, kv.Max) != nil:
		return errors.New("the fields Delta, Min and Max only apply to the verb incr")
	case (op.Verb == command.VerbIncr || op.Verb == command.VerbRenew) && hasWriteFields:
		return errors.New("the fields Value, Flags, Index and Session do not apply to the verb " + kv.Verb)
	case op.Verb == command.VerbIncr:
		op.Incr, err = newIncrement(kv.Delta, kv.Min, kv.Max)
	}
	if err == nil && kv.TTL != nil && op.Verb.TakesTTL() {
		op.TTL, err = parseTTL(*kv.TTL)
	}
	return err
}

// write proposes a transaction that contains writes, and sends its result.
func (t *txn) write() error {
	x := t.x
	release, err := t.reserve()
	if err != nil {
		return err
	}
	defer release()

	var c command.Command = &command.Txn{Ops: t.ops}
	if err = x.reviewWrite(c); err == nil {
		c, err = x.idempotent(c)
	}
	// Drop this reference, so that the values can be garbage collected while the write waits for
	// sites or journals.
	t.ops = nil
	var res command.Result
	if err == nil {
		res, err = x.Propose(c)
	}
	x.ReleaseBody() // the client may be slow to read the response
	switch {
	case err != nil:
		return err
	case res.Txn == nil:
		return command.ErrInvalidCommand.With("transaction without a result")
	case len(res.Txn.Errors) > 0:
		for _, e := range res.Txn.Errors {
			t.errors = append(t.errors, command.TxnError{Op: t.indexes[e.Op], What: e.What})
		}
		return t.appendErrors()
	}

	next := func() error {
		t.openReply()
		for _, rec := range res.Txn.Records[x.read.from.count:] {
			if !t.appendRecord(0, &rec) {
				break
			}
		}
		t.closeReply()
		return nil
	}
	_ = next() // cannot fail
	return t.respond(next)
}

const (
	// largeResponse is the size from which a transaction must reserve memory for its result.
	// maxResponseMemory limits the total of these reservations.
	largeResponse     = 1 << 20
	maxResponseMemory = 2 * command.MaxAnswer
	// entryOverhead is the approximate size of an entry in JSON, without its key and value.
	entryOverhead = 128
)

var errNoResponseMemory = command.ErrBusy.With("this node has no memory left for the results of transactions, and nothing was written")

// reserve waits until there is memory for the transaction's result, which is held from the commit
// until the client has read it. The caller must then call release.
func (t *txn) reserve() (release func(), err error) {
	x, size := t.x, int64(0)
	if slices.ContainsFunc(t.ops, func(op command.TxnOp) bool { return op.Verb.Gets() }) {
		// The leader enforces the limit on the result. An estimate from the local state is good
		// enough for the reservation.
		size, err = command.ReadWith(x.Context(), x.Store, command.ReadStale, (&command.Txn{Ops: t.ops}).Cost)
	}
	if err != nil || size < largeResponse {
		// A local read error is ignored, because the transaction may still succeed on the leader.
		return func() {}, nil
	}
	return x.Acquire(x.s.responseMemory, min(size, command.MaxAnswer), errNoResponseMemory)
}

// read evaluates a read-only transaction on this node, without a log entry.
func (t *txn) read() error {
	x := t.x
	opts, err := x.ReadOptions()
	var w Waits
	if err == nil {
		w, err = x.ParseWaits()
	}
	if err == nil {
		err = x.BeginListing(t.trees()...)
	}
	if err != nil {
		return err
	}
	x.ReleaseBody() // a read may wait for minutes, and must not hold up writes
	return t.readWith(opts, w)
}

// readWith evaluates a read-only transaction with the given consistency, and sends the response.
func (t *txn) readWith(opts command.ReadOptions, w Waits) error {
	x := t.x
	var revision uint64
	var inDoubt bool
	info, err := x.Store.Read(x.Context(), opts, func(v command.View) error {
		revision = v.Revision()
		if err := t.precheck(v); err != nil || len(t.errors) > 0 {
			return err
		}
		if inDoubt = t.checksLockInDoubt(v, opts.Mode == command.ReadStale); inDoubt {
			return nil
		}
		return t.evaluate(v)
	})
	if err != nil {
		return x.FailRead(&info, err)
	}
	if inDoubt || t.confirmsLockWhileStopped(opts) {
		return t.write()
	}
	if opts.Mode == command.ReadDefault && t.confirmsLock() && (!info.StalenessKnown || info.Staleness > maxHolderStaleness) {
		opts.Mode = command.ReadConsistent
		return t.readWith(opts, w)
	}
	if err := t.checkHoldersAtLeader(opts.Mode); err != nil {
		return err
	}
	x.ReadHeaders(&info, 0)
	for _, prefix := range t.trees() {
		x.markHiddenKeys(prefix, revision)
	}
	// Wait until the sites and journals have the state that was read.
	x.AwaitInHeaders(w, revision)
	if len(t.errors) > 0 {
		return t.appendErrors()
	}
	if x.read.hasNextPage {
		x.ContinueFrom(&info, "")
	}
	return t.respond(func() error { return x.pageAt(revision, t.evaluate) })
}

// checkHoldersAtLeader has the leader repeat the checks of holders in a consistent read at an edge, whose replica
// does not show whether a lock has been claimed. A read-only site may not ask, and relies on the replica.
func (t *txn) checkHoldersAtLeader(mode command.ReadMode) error {
	if t.x.s.cfg.Edge == nil || mode != command.ReadConsistent {
		return nil
	}
	for i := 0; i < len(t.ops) && len(t.errors) == 0; i++ {
		if !t.ops[i].ChecksHolder() {
			continue
		}
		res, err := t.x.proposeWhenDecidable(&command.Txn{Ops: t.ops[i : i+1]})
		if err = cmp.Or(err, res.Err); err != nil && !isForbidden(err) {
			return err
		}
		if res.Txn != nil && len(res.Txn.Errors) > 0 {
			t.errors = append(t.errors, command.TxnError{Op: t.indexes[i], What: res.Txn.Errors[0].What})
		}
	}
	return nil
}

// maxHolderStaleness is how old a replica may be to confirm a holder for a client that has not asked for a stale
// read. It is above the staleness of an idle edge, and below the default lock delay.
const maxHolderStaleness = 10 * time.Second

// confirmsLock reports whether the transaction has passed its checks, and one of them was of a lock's holder.
func (t *txn) confirmsLock() bool {
	return len(t.errors) == 0 && slices.ContainsFunc(t.ops, func(op command.TxnOp) bool { return op.ChecksHolder() })
}

// confirmsLockWhileStopped reports whether the transaction would confirm a holder from a replica that has stopped
// following the leader, and would do so forever. A client that sets max_stale has accepted the replica's age.
func (t *txn) confirmsLockWhileStopped(opts command.ReadOptions) bool {
	return opts.Mode != command.ReadConsistent && opts.MaxStale == 0 && t.confirmsLock() && !t.x.s.status.ReplicaStatus().Running
}

// checksLockInDoubt reports whether the transaction checks a holder from before a recovery. Only the leader can
// confirm such a lock. A stale read relies on the replica, unless that shows that the check must fail.
func (t *txn) checksLockInDoubt(v command.View, stale bool) bool {
	return slices.ContainsFunc(t.ops, func(op command.TxnOp) bool {
		if !op.ChecksHolder() {
			return false
		}
		// An edge has neither the pause nor the sessions of other sites.
		pause, _, _ := command.ReadLockPause(v)
		s, _ := v.Session(op.Session)
		rec, _ := v.Get(op.Key)
		return pause.Expires(s) || pause.End(op.Key) >= command.Never ||
			(!stale && v.Revision() >= cmp.Or(s.CreateRevision, rec.ModifyRevision)+command.MinJump)
	})
}

// trees returns the prefixes that the transaction lists.
func (t *txn) trees() (prefixes []string) {
	for i := range t.ops {
		if t.ops[i].Verb == command.VerbGetTree {
			prefixes = append(prefixes, t.ops[i].Key)
		}
	}
	return prefixes
}

// precheck determines whether a read-only transaction succeeds and its result fits within MaxReply.
// It records failed operations in t.errors.
func (t *txn) precheck(v command.View) error {
	t.errors = nil
	large := func(records, bytes uint64) bool {
		return int64(records*entryOverhead+bytes*4/3) > t.x.s.cfg.MaxReply // values are base64-encoded
	}
	if records, bytes, err := (&command.Txn{Ops: t.ops}).Gives(v, large); err != nil {
		return err
	} else if large(records, bytes) {
		return t.x.replyTooLarge()
	}
	for i := range t.ops {
		if t.ops[i].Verb == command.VerbGetTree {
			continue // a tree read never fails
		}
		res, err := (&command.Txn{Ops: t.ops[i : i+1]}).Read(v)
		if err != nil {
			return err
		}
		for _, e := range res.Errors {
			t.errors = append(t.errors, command.TxnError{Op: t.indexes[i], What: e.What})
		}
		if op := &t.ops[i]; op.ChecksHolder() && len(res.Errors) == 0 {
			if unclaimed, err := v.Unclaimed(op.Key); err != nil {
				return err
			} else if unclaimed {
				t.errors = append(t.errors, command.TxnError{Op: t.indexes[i], What: op.DescribeUnclaimed()})
			}
		}
	}
	return nil
}

// evaluate builds one page of the response to a read-only transaction.
func (t *txn) evaluate(v command.View) error {
	t.openReply()
	r := &t.x.read
	for i := r.from.op; i < len(t.ops) && !r.hasNextPage; i++ {
		do := func(v command.View) error { return t.evaluateOp(i, v) }
		if err := do(v); err != nil {
			return err
		}
	}
	t.closeReply()
	return nil
}

// evaluateOp appends the results of operation i, starting where the previous page ended.
func (t *txn) evaluateOp(i int, v command.View) error {
	r := &t.x.read
	if t.ops[i].Verb == command.VerbGetTree {
		after := ""
		if i == r.from.op {
			after = r.from.after
		}
		if err := v.Scan(t.ops[i].Key, after, func(rec command.Record) bool { return t.appendRecord(i, &rec) }); err != nil {
			return err
		}
	} else {
		res, err := (&command.Txn{Ops: t.ops[i : i+1]}).Read(v)
		if err != nil {
			return err
		}
		for k := range res.Records {
			t.appendRecord(i, &res.Records[k])
		}
	}
	if !r.hasNextPage {
		r.to.op, r.to.after = i+1, ""
	}
	return nil
}

// openReply starts a page of the response to a successful transaction.
func (t *txn) openReply() {
	x := t.x
	x.resetReply()
	x.read.to, x.read.hasNextPage = x.read.from, false
	if x.read.from.count == 0 && !x.compact {
		x.out = append(x.out, `{"Results":[`...)
	}
}

// appendRecord appends one result of operation op, and reports whether it fit in the current page.
func (t *txn) appendRecord(op int, rec *command.Record) bool {
	x := t.x
	x.read.hasNextPage = x.buffered() >= streamPiece
	if x.read.hasNextPage {
		return false
	}
	x.separate(x.read.to.count)
	if x.compact {
		x.addRecord(rec)
	} else {
		x.out = append(kvjson.AppendEntry(append(x.out, `{"KV":`...), rec, x.sharedValues()), '}')
	}
	x.read.to = cursor{op: op, after: rec.Key, count: x.read.to.count + 1}
	return true
}

// closeReply ends the reply if no page follows.
func (t *txn) closeReply() {
	if t.x.read.hasNextPage {
		return
	}
	t.x.closeList()
	if !t.x.compact {
		t.x.out = append(t.x.out, `,"Errors":null}`...)
	}
}

// respond sends the page that is already built, and calls the given function to build each further
// page.
func (t *txn) respond(next func() error) error {
	if t.x.read.hasNextPage && t.x.unconfirmed == nil {
		return t.x.streamList(next)
	}
	return t.x.replyList()
}

// appendErrors responds with status 409 and the list of failed operations.
func (t *txn) appendErrors() error {
	x := t.x
	x.resetReply()
	x.out = append(x.out, `{"Results":null,"Errors":[`...)
	for i, e := range t.errors {
		if i > 0 {
			x.out = append(x.out, ',')
		}
		x.out = append(x.out, `{"OpIndex":`...)
		x.out = jsonenc.AppendUint(x.out, uint64(e.Op))
		x.out = append(x.out, `,"What":`...)
		x.out = jsonenc.AppendString(x.out, e.What)
		x.out = append(x.out, '}')
	}
	x.out = append(x.out, "]}"...)
	return x.replyJSON(nethttp.StatusConflict)
}
