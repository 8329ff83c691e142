package http

import (
	"context"
	"encoding/base64"
	nethttp "net/http"
	"slices"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
)

const (
	// maxTxnOps is how many operations a transaction may have; Vault probes for it.
	maxTxnOps = 128
	// maxTxnBody is the largest body of a transaction in bytes.
	maxTxnBody = 512 << 10
)

// txnElement is one element of a transaction as clients send it. Field names are
// matched whatever their case.
type txnElement struct {
	KV *struct {
		Verb, Key string
		Value     *string // base64
		Flags     uint64
		Index     uint64
		Session   string
		Namespace string
		Partition string
	}
	Node, Service, Check given
}

// given is whether a member of an object was there and not null.
type given bool

func (g *given) UnmarshalJSON(b []byte) error {
	*g = string(b) != "null"
	return nil
}

// txn is a transaction while it is answered.
type txn struct {
	x   *exchange
	ops []command.TxnOp
	// places are those of the operations in the request, which may have empty
	// elements between them.
	places []int
	writes bool
	// errors are why it fails.
	errors []command.TxnError
}

// putTxn is PUT /v1/txn.
func (s *Server) putTxn(x *exchange) error {
	body, err := x.readBody(maxTxnBody, "Transaction is too large", "split it, or write large values one by one")
	t := txn{x: x}
	if err == nil {
		err = t.decode(body)
	}
	switch {
	case err != nil:
		return err
	case len(t.errors) > 0:
		return t.appendErrors()
	case t.writes:
		return t.write()
	default:
		return t.read()
	}
}

// decode reads the operations. What is wrong with the request is an error; what is
// wrong with a single operation goes to the transaction's own.
func (t *txn) decode(body []byte) error {
	var elements []txnElement
	if err := decodeStrictly(body, &elements); err != nil {
		return badRequest("Failed to parse body: " + err.Error())
	}
	if len(elements) > maxTxnOps {
		return tooLarge("Transaction contains too many operations ("+strconv.Itoa(len(elements))+" > "+strconv.Itoa(maxTxnOps)+")", "split it")
	}
	for i := range elements {
		if err := t.add(i, &elements[i]); err != nil {
			return err
		}
	}
	return nil
}

// add takes the operation at a place of the request.
func (t *txn) add(place int, e *txnElement) error {
	reject := func(what string) { t.errors = append(t.errors, command.TxnError{Op: place, What: what}) }
	if e.Node || e.Service || e.Check {
		reject("unknown operation type")
		return nil
	}
	kv := e.KV
	if kv == nil {
		return nil
	}
	if !defaultScope(kv.Namespace) {
		return foreignScope("Namespace", kv.Namespace)
	}
	if !defaultScope(kv.Partition) {
		return foreignScope("Partition", kv.Partition)
	}
	if kv.Verb != command.VerbGetTree.String() && kv.Verb != command.VerbDeleteTree.String() {
		kv.Key = t.x.keyOf(kv.Key)
	}
	if err := checkKey(kv.Key); err != nil {
		return err
	}
	op := command.TxnOp{Key: kv.Key, Flags: kv.Flags, Index: kv.Index, Session: kv.Session}
	if kv.Value != nil {
		var err error
		if op.Value, err = base64.StdEncoding.DecodeString(*kv.Value); err != nil {
			return badRequest("Failed to parse body: value of operation " + strconv.Itoa(place) + ": " + err.Error())
		}
		if limit := t.x.s.cfg.MaxValue; int64(len(op.Value)) > limit {
			return valueTooLarge(kv.Key, sizesOf(int64(len(op.Value)), limit))
		}
	}
	var known bool
	switch op.Verb, known = command.VerbNamed(kv.Verb); {
	case !known:
		reject("unknown KV operation: " + kv.Verb)
	case kv.Key == "" && op.Verb != command.VerbDeleteTree:
		reject("Must provide key")
	}
	t.ops, t.places = append(t.ops, op), append(t.places, place)
	t.writes = t.writes || op.Verb.Writes()
	return nil
}

// write has a transaction with writes decided.
func (t *txn) write() error {
	x := t.x
	release, err := t.reserve()
	if err != nil {
		return err
	}
	defer release()
	c, err := x.idempotent(&command.Txn{Ops: t.ops})
	t.ops = nil // lets the values be collected while the write waits for sites or journals
	var res command.Result
	if err == nil {
		res, err = x.propose(c)
	}
	x.releaseBody() // the client may be slow to read the response
	switch {
	case err != nil:
		return err
	case res.Txn == nil:
		return command.ErrInvalidCommand.With("transaction without a result")
	case len(res.Txn.Errors) > 0:
		for _, e := range res.Txn.Errors {
			t.errors = append(t.errors, command.TxnError{Op: t.places[e.Op], What: e.What})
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
	_ = next() // which does not fail
	return t.answer(next)
}

const (
	// largeAnswer is the cost of an answer from which on there must be room for it, and
	// answersRoom how much there is for all of them.
	largeAnswer = 1 << 20
	answersRoom = 2 * command.MaxAnswer
	// entryOverhead is about what an entry is in JSON beside its key and value.
	entryOverhead = 128
)

var errNoAnswerMemory = command.ErrBusy.With("this node has no memory left for the results of transactions, and nothing was written")

// reserve waits until what the transaction gives may be held in memory, as it must be from
// when it is decided until the client has taken it. release is called then.
func (t *txn) reserve() (release func(), err error) {
	x, size := t.x, int64(0)
	if slices.ContainsFunc(t.ops, func(op command.TxnOp) bool { return op.Verb.Gets() }) {
		// The leader will judge. What is known here is enough to take turns by.
		_, err = x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
			size, err = (&command.Txn{Ops: t.ops}).Cost(v)
			return err
		})
	}
	if err != nil || size < largeAnswer {
		return func() {}, nil // what is wrong here need not be where it is decided
	}
	size = min(size, command.MaxAnswer)
	ctx, cancel := context.WithTimeoutCause(x.r.Context(), x.s.cfg.WriteTimeout, errNoAnswerMemory)
	defer cancel()
	if x.s.answers.Acquire(ctx, size) != nil {
		return nil, context.Cause(ctx)
	}
	return func() { x.s.answers.Release(size) }, nil
}

// read evaluates a transaction without writes, which needs no log.
func (t *txn) read() error {
	x := t.x
	opts, err := x.readOptions()
	var w waits
	if err == nil {
		w, err = x.parseWaits()
	}
	if err != nil {
		return err
	}
	x.releaseBody() // a read may wait for minutes, and must not hold up writes
	var revision uint64
	info, err := x.store.Read(x.r.Context(), opts, func(v command.View) error {
		revision = v.Revision()
		if err := t.precheck(v); err != nil || len(t.errors) > 0 {
			return err
		}
		return t.evaluate(v)
	})
	if err != nil {
		return x.failRead(&info, err)
	}
	x.readHeaders(&info, 0)
	x.awaitInHeaders(w, revision) // for the state that it has read
	if len(t.errors) > 0 {
		return t.appendErrors()
	}
	return t.answer(func() error { return x.pageAt(revision, t.evaluate) })
}

// precheck finds out whether a transaction that only reads succeeds, and may be answered.
func (t *txn) precheck(v command.View) error {
	t.errors = nil
	large := func(records, bytes uint64) bool {
		return int64(records*entryOverhead+bytes*4/3) > t.x.s.cfg.MaxReply // in base64
	}
	if records, bytes, err := (&command.Txn{Ops: t.ops}).Gives(v, large); err != nil {
		return err
	} else if large(records, bytes) {
		return t.x.replyTooLarge()
	}
	for i := range t.ops {
		if t.ops[i].Verb == command.VerbGetTree {
			continue // which never fails
		}
		res, err := (&command.Txn{Ops: t.ops[i : i+1]}).Read(v)
		if err != nil {
			return err
		}
		for _, e := range res.Errors {
			t.errors = append(t.errors, command.TxnError{Op: t.places[i], What: e.What})
		}
	}
	return nil
}

// evaluate makes a page of the answer of a transaction that only reads.
func (t *txn) evaluate(v command.View) error {
	t.openReply()
	r := &t.x.read
	for i := r.from.op; i < len(t.ops) && !r.goesOn; i++ {
		do := func(v command.View) error { return t.evaluateOp(i, v) }
		if err := do(v); err != nil {
			return err
		}
	}
	t.closeReply()
	return nil
}

// evaluateOp gives what an operation reads, from where the page before has ended.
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
	if !r.goesOn {
		r.to.op, r.to.after = i+1, ""
	}
	return nil
}

// openReply begins a page of the reply of a transaction that succeeds.
func (t *txn) openReply() {
	x := t.x
	x.resetReply()
	if x.read.to, x.read.goesOn = x.read.from, false; x.read.from.count == 0 {
		x.out = append(x.out, `{"Results":[`...)
	}
}

// appendRecord adds a record that an operation gives, and reports whether there was room for it.
func (t *txn) appendRecord(op int, rec *command.Record) bool {
	x := t.x
	if x.read.goesOn = len(x.out) >= streamPiece; x.read.goesOn {
		return false
	}
	if x.read.to.count > 0 {
		x.out = append(x.out, ',')
	}
	x.out = append(x.out, `{"KV":`...)
	x.out = appendEntry(x.out, rec)
	x.out = append(x.out, '}')
	x.read.to = place{op: op, after: rec.Key, count: x.read.to.count + 1}
	return true
}

// closeReply ends the reply if no page follows.
func (t *txn) closeReply() {
	if !t.x.read.goesOn {
		t.x.out = append(t.x.out, `],"Errors":null}`...)
	}
}

// answer sends the reply, of which the first page is made.
func (t *txn) answer(next func() error) error {
	if t.x.read.goesOn {
		return t.x.stream(next)
	}
	return t.x.replyJSON(nethttp.StatusOK)
}

// appendErrors tells why the transaction failed.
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
