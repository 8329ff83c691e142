package http

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	nethttp "net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/effect"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

const (
	// chunkBytes and chunkPairs limit the size of each write of an upload, unless a schema may apply.
	chunkBytes = 256 << 10
	chunkPairs = 1000
	// chunksInFlight is the maximum number of concurrent writes of one upload.
	chunksInFlight = 4
	// maxHeldBytes and maxHeldTime limit how much of an upload is held back to be validated as a whole, and for how
	// long. A client gives up on an upload that reports no progress.
	maxHeldBytes, maxHeldTime = 8 << 20, 5 * time.Second
	// heldRecordBytes is the approximate memory that a record takes, apart from its key and value.
	heldRecordBytes = 64
	// progressEvery is the minimum interval between progress lines.
	progressEvery = 200 * time.Millisecond
	// streamPiece is the number of bytes that a streamed response buffers before it sends them.
	streamPiece = 64 << 10
)

// putBulk serves PUT /v1/bulk/PREFIX. The response is a series of progress lines, and the last line
// has an Errors field. If the upload fails before any record is committed, the response is an
// ordinary error.
//
// An upload uses two goroutines. The reader, which putBulk starts and waits for, parses records
// from the body. The handler's goroutine groups them into chunks, proposes the chunks and reports
// progress.
func (s *Server) putBulk(x *Exchange) error {
	prefix := x.PathArg()
	waits, err := x.ParseWaits()
	_, asked, badAllow := x.allowedEffects()
	if err = cmp.Or(CheckKey(prefix), err, badAllow); err == nil {
		err = x.waitFor(s.admission.uploads, 1, admissionTimeout, errNoUploadSlot)
	}
	if err != nil {
		x.discardBody(false)
		return err
	}
	defer s.admission.uploads.Release(x.user, 1)

	// Progress is sent while the body is still arriving.
	_ = nethttp.NewResponseController(x.Writer).EnableFullDuplex()
	// net/http cancels the request's context when the body is interrupted. That would hide the
	// cause and cancel writes whose records have already arrived, so the writes get their own
	// context.
	ctx, cancel := context.WithCancel(context.WithoutCancel(x.Context()))
	release := context.AfterFunc(s.requests, cancel)

	hasSchemas := x.uploadMeetsSchemas(prefix)
	up := &upload{
		x:      x,
		waits:  waits,
		ctx:    ctx,
		cancel: cancel,
		window: x.uploadWindow(x.Root()+prefix, hasSchemas),
		limit:  keyplan.Size{Keys: chunkPairs, Bytes: chunkBytes},
		groups: make(chan []uploaded),
		ended:  make(chan struct{}),
	}
	up.dryRun = x.IsDryRun()
	if hasSchemas || up.dryRun {
		up.limit = keyplan.Deploy // A part of a document may be invalid, and a part of an upload may fit into a quota.
	}
	up.mustCheck = asked || up.dryRun

	var unread error // the reader's error; valid once groups is closed
	// whole reports whether the body was read to its end. It is valid once the channel below is
	// closed.
	whole := false
	read := make(chan struct{})
	go func() {
		defer close(read)
		unread = up.read(prefix, hasSchemas)
		close(up.groups)
		if whole = unread == nil; !whole {
			<-up.ended // send the error response before draining
			whole = !up.broken && x.drain()
		}
	}()
	defer func() {
		release()
		cancel()
		close(up.ended)
		<-read
		if !whole && x.Request.ProtoMajor == 1 {
			// Close the connection without waiting for the rest of the body, which must not be
			// parsed as the next request.
			x.extendReadDeadline(time.Nanosecond)
			panic(nethttp.ErrAbortHandler)
		}
	}()

	if err = up.run(&unread); err == nil && up.dryRun {
		if up.chunks > 1 && s.teams != nil && s.teams.HasQuota(x.Root()+prefix) {
			up.effects.Unchecked = "the records are too many to be compared with the quotas as a whole"
		}
		return up.review()
	}
	up.finish(err)
	if err != nil {
		// Shorten the timeout for the rest of the body, which is only discarded.
		x.extendReadDeadline(drainPause)
	}
	return nil
}

// uploadWindow returns the number of chunks that an upload to prefix may have in flight. A quota or a schema may
// reject one chunk and accept the next, so such an upload must wait for each result to stop in order.
func (x *Exchange) uploadWindow(prefix string, hasSchemas bool) int {
	if hasSchemas {
		return 1
	}
	if x.s.teams != nil && x.s.teams.HasQuota(prefix) {
		return 1
	}
	return chunksInFlight
}

// hasSmallBody reports whether the request's body is known to be no larger than a chunk.
func (x *Exchange) hasSmallBody() bool {
	return x.Request.ContentLength > 0 && x.Request.ContentLength <= chunkBytes
}

// upload is the state of one PUT /v1/bulk request.
type upload struct {
	x      *Exchange
	waits  Waits
	ctx    context.Context // for the writes
	cancel context.CancelFunc
	window int          // the maximum length of inFlight
	limit  keyplan.Size // of a chunk
	// mustCheck is set if the request asks for a check of its effects.
	mustCheck, dryRun bool

	// groups carries records from the reader to the writer, in order.
	groups chan []uploaded
	// ended is closed when the writer needs no more records.
	ended chan struct{}
	// broken is set when the body cannot be read any further. It belongs to the reader.
	broken bool

	// The remaining fields belong to the writer.

	rest         []uploaded          // records of the last group that are not yet in a chunk
	next         *chunk              // being filled
	inFlight     []*chunk            // proposed, oldest first
	done         uint64              // number of leading records that are all committed
	newest       command.Result      // the result with the highest revision
	notes        command.ImportNotes // of the committed chunks
	chunks       int                 // the number that were proposed
	rejected     bool                // a chunk has failed its checks, so no later one may be proposed
	caughtUp     bool                // a consistent read has succeeded, so the replica has all writes that preceded the upload
	effects      command.Plan        // of the chunks so far
	lastProgress time.Time
}

// chunk is a batch of records that one command writes.
type chunk struct {
	records []uploaded
	at      map[string]int // index of each key in records
	bytes   int
	count   uint64 // records, repeated keys included
	// overlaps is set if a chunk in flight writes one of the same keys, and must therefore finish
	// first.
	overlaps bool
	notes    command.ImportNotes

	result  command.Result
	err     error
	decided chan struct{} // closed once result and err are set
}

func newChunk() *chunk {
	return &chunk{at: make(map[string]int), decided: make(chan struct{})}
}

// uploaded is a validated record of an upload.
type uploaded struct {
	command.KV
	ttl time.Duration
	// ephemeral is set for a key that ends with its session. It is not written, because it would be permanent.
	ephemeral      bool
	maybeEphemeral bool
}

// command returns the command that writes the chunk. That is a transaction only if a record has a
// TTL, because a PutMany is cheaper.
func (c *chunk) command() command.Command {
	if !slices.ContainsFunc(c.records, func(r uploaded) bool { return r.ttl != 0 }) {
		kvs := make([]command.KV, len(c.records))
		for i, r := range c.records {
			kvs[i] = r.KV
		}
		return &command.PutMany{KVs: kvs}
	}
	ops := make([]command.TxnOp, len(c.records))
	for i, r := range c.records {
		ops[i] = command.TxnOp{Verb: command.VerbSet, Key: r.Key, Value: r.Value, Flags: r.Flags, TTL: r.ttl}
	}
	return &command.Txn{Ops: ops}
}

// nextIsFull reports whether the chunk that is being filled has reached its limit.
func (up *upload) nextIsFull() bool {
	size := keyplan.Size{Keys: int(up.next.count), Bytes: up.next.bytes}
	return size.Reaches(up.limit)
}

// add appends a record. A repeated key replaces the earlier record, because the last write would
// win anyway.
func (c *chunk) add(kv uploaded) {
	c.count++
	if kv.ephemeral {
		c.notes.Ephemeral++
		return
	}
	if kv.maybeEphemeral {
		c.notes.Add(command.ImportNotes{MaybeEphemeral: kv.Key})
	}
	c.bytes += len(kv.Key) + len(kv.Value)
	if i, ok := c.at[kv.Key]; ok {
		c.records[i] = kv
		return
	}
	c.at[kv.Key] = len(c.records)
	c.records = append(c.records, kv)
}

// read parses records until the body ends or fails, or the writer stops. It passes on its buffered
// records before each read that may block, so that no record waits for later records to arrive.
// Where it can, it passes on the body as a whole instead, so that nothing changes if a value violates a schema.
func (up *upload) read(prefix string, hasSchemas bool) error {
	var (
		group []uploaded
		bytes int
		count int
	)
	small, began := up.x.hasSmallBody(), time.Now()
	// An edge would have to send a large body over its link before it could report any progress.
	whole := small || (hasSchemas && up.x.Request.ContentLength > 0 && !up.x.s.IsEdge())

	hand := func() {
		whole = whole && bytes+len(group)*heldRecordBytes < maxHeldBytes && (small || time.Since(began) < maxHeldTime)
		if whole {
			return
		}
		if len(group) == 0 {
			return
		}
		select {
		case up.groups <- group:
		case <-up.ended:
		}
		group, bytes = nil, 0
	}

	cfg := &up.x.s.cfg
	rr := newRecordReader(up.x.uploadBody(), cfg.MaxRecord, func() {
		hand()
		up.x.extendReadDeadline(cfg.BodyTimeout)
	})
	for {
		p, err := rr.next()
		if err == nil {
			if p.Key == "" {
				err = ErrMissingKey.Advise("add a key to the record")
			} else {
				p.Key = up.x.KeyOf(prefix + p.Key)
				if err = checkPair(&p, cfg.MaxValue); err != nil && up.dryRun && CheckKey(p.Key) == nil {
					err = up.x.doubt(up.explain(err, count+1, p.Key))
				} else if err == nil && up.x.guard != nil && !up.dryRun {
					// The guard checks this again, but an error here can name the record.
					err = up.x.guard.Need(acl.Write, acl.Key, up.x.Root()+p.Key)
				}
			}
		}

		var ttl time.Duration
		if err == nil && p.TTL != "" {
			ttl, err = parseTTL(p.TTL)
		}

		if err != nil {
			if err == io.EOF {
				up.x.extendReadDeadline(0)
			}
			if err == io.EOF && whole && !up.dryRun {
				if err := up.x.validateUpload(prefix, group, up.limit); err != nil {
					return err
				}
			}
			whole = false
			hand()
			if err == io.EOF {
				return nil
			}
			return up.explain(err, count+1, p.Key)
		}

		count++
		group = append(group, uploaded{command.KV{Key: p.Key, Value: p.Value, Flags: p.Flags}, ttl, p.Ephemeral, p.MaybeEphemeral})
		if bytes += len(p.Key) + len(p.Value); bytes >= chunkBytes || len(group) >= chunkPairs {
			hand()
		}
		select {
		case <-up.ended:
			return context.Canceled
		default:
		}
	}
}

// explain adds the record's number and key to err. If the connection has failed, it returns the
// error for a broken body instead.
func (up *upload) explain(err error, number int, key string) error {
	p, ok := AsProblem(err)
	if !ok {
		up.broken = true
		return up.x.brokenBody(err)
	}
	which := "Record " + strconv.Itoa(number)
	if key != "" {
		which += " (" + strconv.Quote(key) + ")"
	}
	q := *p
	q.Text = which + ": " + p.Text
	return &q
}

// MaxRecord returns the size limit of one uploaded record as JSON.
func (s *Server) MaxRecord() int64 { return s.cfg.MaxRecord }

// CheckRecord returns an error if an uploaded key is invalid, or its value is too large.
func (s *Server) CheckRecord(key string, value []byte) error {
	return checkPair(&pair{Key: key, Value: value}, s.cfg.MaxValue)
}

// checkPair returns an error if a record is invalid or too large.
func checkPair(p *pair, maxValue int64) error {
	if err := CheckKey(p.Key); err != nil {
		return err
	}
	if int64(len(p.Value)) > maxValue {
		return valueTooLarge(p.Key, SizesOf(int64(len(p.Value)), maxValue))
	}
	if !defaultScope(p.Namespace) {
		return foreignScope("namespace", p.Namespace)
	}
	if !defaultScope(p.Partition) {
		return foreignScope("partition", p.Partition)
	}
	return nil
}

// run proposes the parsed records until all of them are committed or an error occurs. Its argument
// points to the error of the goroutine that parses the body, which is valid once up.groups is
// closed. No write is in flight when run returns.
func (up *upload) run(unread *error) error {
	up.next = newChunk()
	defer func() {
		for _, c := range up.inFlight {
			<-c.decided
		}
	}()

	groups := up.groups
	for {
		for len(up.rest) > 0 && !up.nextIsFull() {
			up.add(up.rest[0])
			up.rest = up.rest[1:]
		}
		if up.ready(groups == nil) {
			up.propose()
			continue
		}
		if groups == nil && len(up.inFlight) == 0 {
			return *unread
		}

		in := groups
		if up.nextIsFull() {
			in = nil // apply backpressure to the client
		}
		// The request's context is canceled both when the client disconnects and when the body is
		// interrupted. So treat a cancellation as a disconnect only after the whole body has been
		// read.
		var gone <-chan struct{}
		if groups == nil && *unread == nil {
			gone = up.x.Context().Done()
		}
		var oldest chan struct{}
		if len(up.inFlight) > 0 {
			oldest = up.inFlight[0].decided
		}

		select {
		case group, ok := <-in:
			up.rest = group
			if !ok {
				groups = nil
			}
		case <-oldest:
			if err := up.acknowledge(); err != nil {
				return err
			}
		case <-up.x.s.stopping.Done():
			if len(up.inFlight) > 0 {
				return command.ErrOutcomeUnknown.With("node is stopping")
			}
			return command.ErrStopping
		case <-gone:
			up.cancel()
			return context.Canceled
		}
	}
}

// ready reports whether to propose the next chunk now. A non-empty chunk is proposed at once if
// nothing is in flight. Otherwise it must be full or the last chunk, overlap no chunk in flight,
// and fit within the window.
func (up *upload) ready(last bool) bool {
	switch n := len(up.inFlight); {
	case up.next.count == 0, up.rejected:
		return false
	case n == 0:
		return !up.dryRun || last || up.nextIsFull()
	case up.next.overlaps || n == up.window:
		return false
	default:
		return last || up.nextIsFull()
	}
}

func (up *upload) add(kv uploaded) {
	for _, c := range up.inFlight {
		if _, ok := c.at[kv.Key]; ok {
			up.next.overlaps = true
		}
	}
	up.next.add(kv)
}

// propose proposes the next chunk in a new goroutine, which exits when the result is known.
func (up *upload) propose() {
	c := up.next
	up.inFlight, up.next = append(up.inFlight, c), newChunk()
	if excluded := up.waits.sites.excluded; excluded != nil {
		excluded.addCommand(c.command())
	}
	write := c.command()
	c.err = up.checkReplaced(c) // This comes first, because it may let the replica catch up.
	c.err = cmp.Or(up.checkSemaphores(write), c.err)
	up.chunks++
	if up.dryRun && c.err == nil {
		c.err = up.x.tryWrite(&up.effects, write, nil)
	}
	up.rejected = c.err != nil
	if up.rejected || up.dryRun || len(c.records) == 0 {
		close(c.decided)
		return
	}
	go func() {
		defer close(c.decided)
		c.result, c.err = up.x.Store.Propose(up.ctx, write)
		if c.err == nil {
			c.err = c.result.Err
		}
	}()
}

// checkSemaphores rejects a chunk that would replace the holders of a semaphore that is in use. It
// ignores other errors, because a node may accept writes to keys that it cannot read.
func (up *upload) checkSemaphores(write command.Command) error {
	for op := range command.Ops(write) {
		if !strings.HasSuffix(op.Key, command.SemaphoreSuffix) {
			continue
		}
		key := op.Key
		_, err := up.x.Store.Read(up.ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
			return command.CheckSemaphoreIdle(v, key)
		})
		if errors.Is(err, command.ErrKeyLocked) {
			return err
		}
	}
	return nil
}

// checkReplaced notes the keys whose TTL a chunk removes, and the locked keys that it changes. If the request
// forbids that, it rejects the chunk, and also does so if the read fails.
func (up *upload) checkReplaced(c *chunk) error {
	strict, opts := up.x.Request.Header.Get(command.HeaderKeepTTLs) == "true", command.ReadOptions{Mode: command.ReadStale}
	if (strict || up.mustCheck) && !up.caughtUp {
		opts.Mode = command.ReadConsistent
	}

	var found command.ImportNotes
	var effects command.Plan
	_, err := up.x.Store.Read(up.ctx, opts, func(v command.View) error {
		found, effects = command.ImportNotes{}, command.Plan{}
		for _, r := range c.records {
			old, err := v.Get(r.Key)
			differs := err == nil && !old.Copied().Equal(command.Content{Value: r.Value, Flags: r.Flags, TTL: r.ttl})
			old.Key = r.Key
			if differs {
				effect.Replace(&effects, &old, r.ttl)
			}
			if r.maybeEphemeral {
				effect.Perpetuate(&effects, r.Key)
			}
			switch {
			case isAbsentOrHidden(err):
			case err != nil:
				return err
			case old.TTL != 0 && r.ttl == 0:
				found.Add(command.ImportNotes{LostTTLs: 1, FirstLostTTL: r.Key})
			case old.Session == "" && old.TTL != r.ttl:
				found.Add(command.ImportNotes{ChangedTTL: r.Key})
			case old.Session == "":
			case old.TTL == 0 && r.ttl != 0:
				found.Add(command.ImportNotes{ExpiringLock: r.Key})
			case differs:
				found.Add(command.ImportNotes{OverwrittenLock: r.Key})
			}
		}
		return nil
	})

	found.Unchecked = err != nil && !isAbsentOrHidden(err)
	c.notes.Add(found)
	if found.Unchecked && (strict || up.mustCheck) {
		return err
	}
	up.caughtUp = true
	if strict {
		if err := keepTTLs(c.notes); err != nil {
			return err
		}
	}

	reviewed := len(up.effects.Effects)
	up.effects.Merge(effects)
	if up.dryRun || len(up.effects.Effects) == reviewed {
		return nil
	}
	return up.review()
}

// review reviews the effects of the chunks so far.
func (up *upload) review() error {
	return up.x.Review(func(p *command.Plan) error { p.Merge(up.effects); return nil })
}

// keepTTLs returns the refusal that command.HeaderKeepTTLs asks for, if any.
func keepTTLs(found command.ImportNotes) error {
	var refusal *command.Error
	switch {
	case found.MaybeEphemeral != "":
		refusal = command.ErrKeyExists.With("%q may end with its session, but an imported copy is permanent", found.MaybeEphemeral)
	case found.LostTTLs > 0:
		refusal = command.ErrKeyExists.With("%q has a TTL that its record lacks, so it would no longer expire", found.FirstLostTTL)
	case found.ChangedTTL != "":
		refusal = command.ErrKeyExists.With("%q would get the TTL of its record, which changes when it expires", found.ChangedTTL)
	case found.ExpiringLock != "":
		refusal = command.ErrKeyExists.With("%q would have both a lock and a TTL", found.ExpiringLock)
	case found.OverwrittenLock != "":
		refusal = command.ErrKeyExists.With("a session holds %q, and the record would overwrite the holder's value", found.OverwrittenLock)
	default:
		return nil
	}
	refusal.Hint = "correct the record, or remove the header " + command.HeaderKeepTTLs
	return refusal
}

// isAbsentOrHidden reports whether err is about a key that does not exist, or that the token or the edge can only write.
func isAbsentOrHidden(err error) bool {
	return errors.Is(err, command.ErrKeyNotFound) || errors.Is(err, command.ErrForbidden) || errors.Is(err, command.ErrOutsideSubset)
}

// acknowledge processes the result of the oldest chunk in flight, which must have finished, and
// reports progress if that is due.
func (up *upload) acknowledge() error {
	c := up.inFlight[0]
	up.inFlight = up.inFlight[1:]
	if c.err != nil {
		return up.withLaterWrites(c.err)
	}
	up.done += c.count
	up.notes.Add(c.notes)
	if c.result.Revision > up.newest.Revision {
		up.newest = c.result
	}
	if now := time.Now(); now.Sub(up.lastProgress) >= progressEvery && !up.dryRun {
		up.lastProgress = now
		return up.sendLine(append(up.line(), '}', '\n'))
	}
	return nil
}

// withLaterWrites waits for the chunks behind one that has failed with err. It adds to err how many
// of their records were written nevertheless.
func (up *upload) withLaterWrites(err error) error {
	var written uint64
	for _, c := range up.inFlight {
		<-c.decided
		if c.err == nil {
			written += c.count
		}
	}
	p, known := explain(err)
	if written == 0 || !known {
		return err
	}
	more := *p
	more.Text += "; " + strconv.FormatUint(written, 10) + " later records were already on their way, and were written"
	return &more
}

// line returns the start of a progress line, without the closing brace.
func (up *upload) line() []byte {
	b := append(up.x.out[:0], `{"Done":`...)
	b = jsonenc.AppendUint(b, up.done)
	b = append(b, `,"Index":`...)
	return jsonenc.AppendUint(b, up.newest.Revision)
}

// sendLine writes and flushes one line of the response.
func (up *upload) sendLine(line []byte) error {
	x := up.x
	x.out = line
	if !x.Writer.Written() {
		x.Writer.Header()["Content-Type"] = kindNDJSON
		x.Writer.WriteHeader(nethttp.StatusOK)
	}
	x.extendWriteDeadline()
	if _, err := x.Writer.Write(line); err != nil {
		return context.Canceled // the client is gone
	}
	_ = nethttp.NewResponseController(x.Writer).Flush()
	return nil
}

// finish reports the outcome. If the upload failed before any record was committed, it sends an
// ordinary error response. Otherwise any error is included in the last progress line.
func (up *upload) finish(failure error) {
	if failure != nil && (up.done == 0 || up.dryRun) {
		up.x.closeConnAfter() // the body may not be read to its end
		up.x.fail(failure)
		if up.x.Request.ProtoMajor == 1 { // with HTTP/2, Go's client would stop sending without ending the body
			_ = nethttp.NewResponseController(up.x.Writer).Flush()
		}
		return
	}
	if !up.waits.sites.none {
		// The client's next read on this node should see the upload.
		_ = up.x.Store.AwaitWrite(up.ctx, up.newest)
	}
	b := up.line()
	if failure == nil && up.waits.Wanted() {
		awaited := up.x.Await(up.waits, up.newest.Revision)
		b, failure = appendFieldsOf(b, awaited), awaited.Err(up.newest.Revision)
	}
	if up.notes != (command.ImportNotes{}) {
		b = appendFieldsOf(b, up.notes)
	}
	b = append(b, `,"Errors":[`...)
	if failure != nil {
		b = up.x.appendLateFailure(b, failure)
	}
	_ = up.sendLine(append(b, "]}\n"...)) // fails only if the client is gone
}

// appendFieldsOf appends a comma and the JSON fields of a plain struct, which cannot fail to encode.
func appendFieldsOf(b []byte, plain any) []byte {
	fields, _ := json.Marshal(plain)
	return append(append(b, ','), fields[1:len(fields)-1]...)
}
