package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Default values of the BatchBytes, BatchRecords and Patience fields of [ImportOptions].
const (
	DefaultBatchBytes     = 4 << 20
	DefaultBatchRecords   = 20_000
	DefaultImportPatience = time.Minute
)

// The range of the backoff between attempts of an import.
const (
	minImportDelay = 100 * time.Millisecond
	maxImportDelay = 5 * time.Second
)

// ImportOptions configures [Client.Import]. The zero value selects the defaults.
type ImportOptions struct {
	// Prefix is prepended to every key.
	Prefix string
	// KeepTTLs stops the import with [ErrKeyExists] before it changes the TTL of an existing
	// key, or overwrites a locked key.
	KeepTTLs bool
	// BatchBytes and BatchRecords limit the size of one request. They also limit memory use,
	// because a batch is held until it is acknowledged. Larger batches save round trips on
	// high-latency links.
	BatchBytes   int
	BatchRecords int
	// Patience is how long Import keeps retrying while no record is acknowledged.
	Patience time.Duration
	// WaitFor holds Journaled and Await options, which apply to each request. Other options are
	// rejected.
	WaitFor []WriteOption
	// Progress, if not nil, is called whenever more records have been acknowledged. It runs on the
	// goroutine that called Import.
	Progress func(ImportResult)
	// Retrying, if not nil, is called after a failed attempt, with the error and the delay before
	// the next attempt.
	Retrying func(err error, pause time.Duration)
}

// ImportResult reports the progress of an import.
type ImportResult struct {
	// Records is the number of records, counted from the start of the input, that have been
	// acknowledged and are therefore on disk on a majority of the voters. Bytes is the total size
	// of their keys and values.
	Records uint64
	Bytes   uint64
	// Index is the revision of the last acknowledged write.
	Index uint64
	// Retries is the number of failed attempts that were retried.
	Retries int
	// Awaited is the outcome of ImportOptions.WaitFor. Unless all records have reached the requested
	// sites and journals, Import returns [ErrAwaitTimeout].
	command.Awaited
	// ImportNotes does not cover requests whose response was interrupted.
	command.ImportNotes
}

// ImportError reports the record at which [Client.Import] stopped, and why.
type ImportError struct {
	// Record is the position in the input, starting at 1, of the record at which the import
	// stopped.
	Record uint64
	// Key is the key of that record, or empty if it could not be read.
	Key string
	// Unsure is the number of records, starting at Record, that were sent but not acknowledged.
	// They may or may not have been written.
	Unsure uint64
	Err    error
}

// Error returns the position and key of the record, followed by the cause.
func (e *ImportError) Error() string {
	if e.Key == "" {
		return fmt.Sprintf("record %d: %v", e.Record, e.Err)
	}
	return fmt.Sprintf("record %d (%s): %v", e.Record, e.Key, e.Err)
}

// Unwrap returns e.Err.
func (e *ImportError) Unwrap() error { return e.Err }

// Import writes all pairs in order, in batches, and blocks until the cluster has acknowledged them.
// The import as a whole is not atomic. If a record cannot be written or pairs yields an error,
// Import returns the progress so far and an [*ImportError].
//
// After a temporary failure, Import sends the unacknowledged records again, to the next server if
// there is one, until it has made no progress for o.Patience. It leaves out a record if history shows that an
// unacknowledged attempt has written it, and that its key has changed since. That costs one consistent read at the
// start. Without the permission to read that history, a retry can overwrite another client's change.
func (c *Client) Import(ctx context.Context, pairs iter.Seq2[Pair, error], o ImportOptions) (ImportResult, error) {
	path, err := keyPath("/v1/bulk/", "prefix", o.Prefix)
	if err != nil {
		return ImportResult{}, err
	}
	if o.BatchBytes <= 0 {
		o.BatchBytes = DefaultBatchBytes
	}
	if o.BatchRecords <= 0 {
		o.BatchRecords = DefaultBatchRecords
	}
	if o.Patience <= 0 {
		o.Patience = DefaultImportPatience
	}
	waits, err := onlyWaits(o.WaitFor)
	if err != nil {
		return ImportResult{}, err
	}
	m := &importer{c: c, path: path, o: o, waits: waits}
	var b batch
	for p, err := range pairs {
		if err != nil {
			// Write the valid records that precede the bad one.
			if ferr := m.send(ctx, &b); ferr != nil {
				return m.done, ferr
			}
			return m.done, &ImportError{Record: m.done.Records + 1, Key: p.Key, Err: err}
		}
		if err := b.add(p); err != nil {
			return m.done, &ImportError{Record: m.done.Records + uint64(len(b.ends)) + 1, Key: p.Key, Err: err}
		}
		if len(b.lines) >= o.BatchBytes || len(b.ends) >= o.BatchRecords {
			if err := m.send(ctx, &b); err != nil {
				return m.done, err
			}
		}
	}
	if err = m.send(ctx, &b); err == nil && len(waits.query) > 0 && m.done.Records > 0 {
		err = m.done.Awaited.Err(m.done.Index)
	}
	return m.done, err
}

// batch holds records encoded as NDJSON. It tracks where each record ends, so that a retry can skip
// the acknowledged ones.
type batch struct {
	lines []byte
	ends  []mark // one per record
}

type mark struct {
	end   int // offset in batch.lines at which the record ends
	bytes int // size of the key and the value
	key   string
	// superseded is set if the record was written and then replaced, so that it must not be sent again.
	superseded bool
}

func (b *batch) add(p Pair) error {
	if !utf8.ValidString(p.Key) {
		return fmt.Errorf("key %q is not valid UTF-8", p.Key)
	}
	line, err := json.Marshal(p)
	if err != nil {
		return err
	}
	b.lines = append(append(b.lines, line...), '\n')
	b.ends = append(b.ends, mark{end: len(b.lines), bytes: len(p.Key) + len(p.Value), key: p.Key})
	return nil
}

func (b *batch) reset() { b.lines, b.ends = b.lines[:0], b.ends[:0] }

// line returns the encoded record at position i.
func (b *batch) line(i int) []byte {
	if i == 0 {
		return b.lines[:b.ends[0].end]
	}
	return b.lines[b.ends[i-1].end:b.ends[i].end]
}

// from returns the encoded records after the first n, except those that are superseded. It also
// returns their positions, followed by the length of the batch.
func (b *batch) from(n int) (body []byte, positions []int) {
	body = make([]byte, 0, len(b.lines))
	for i := n; i < len(b.ends); i++ {
		if !b.ends[i].superseded {
			body, positions = append(body, b.line(i)...), append(positions, i)
		}
	}
	return body, append(positions, len(b.ends))
}

// importer holds the state of one call to Import.
type importer struct {
	c     *Client
	path  string
	o     ImportOptions
	waits writeOptions
	// delivered is set once a request has had a key that an awaited site holds.
	delivered bool
	done      ImportResult
	// since is the first revision that the current batch may have written, or zero if that is unknown.
	since uint64
}

// send sends the batch, retrying until all of its records are acknowledged, and then empties it.
func (m *importer) send(ctx context.Context, b *batch) error {
	acked := 0
	unsure := 0 // Records before this position may have been written.
	backoff, progress := retry.Backoff{Min: minImportDelay, Max: maxImportDelay}, time.Now()
	for acked < len(b.ends) {
		before := acked
		acknowledge := func(n int, index uint64) {
			if n <= acked || n > len(b.ends) {
				return
			}
			for _, e := range b.ends[acked:n] {
				m.done.Bytes += uint64(e.bytes)
			}
			m.done.Records += uint64(n - acked)
			m.done.Index = max(m.done.Index, index)
			acked = n
			if m.o.Progress != nil {
				m.o.Progress(m.done)
			}
		}

		var err error
		if m.since == 0 {
			m.readRevision(ctx, b.ends[acked].key)
		} else if unsure > acked {
			if err = m.markSuperseded(ctx, b, acked); err == nil {
				err = m.awaitSuperseded(ctx, b.ends[acked:])
			}
		}
		if err == nil {
			err = m.try(ctx, b, &acked, acknowledge)
		}
		if err == nil && acked < len(b.ends) {
			err = fmt.Errorf("the server acknowledged only %d of %d records, but reported no error", acked-before, len(b.ends)-before)
		}

		// Do not retry if all records are acknowledged, even after an error. Only the final summary
		// line of the response can be missing then, in which case ImportResult.Awaited stays empty.
		if err == nil || acked == len(b.ends) {
			break
		}

		if acked > before {
			backoff.Reset()
			progress = time.Now()
		}
		if mayHaveHappened(err) || errors.Is(err, command.ErrNotJournaled) {
			unsure = len(b.ends)
		}

		stop := &ImportError{Record: m.done.Records + 1, Key: b.ends[acked].key, Unsure: uint64(max(unsure-acked, 0)), Err: trimRecordPrefix(err)}
		if ctx.Err() != nil {
			stop.Err = context.Cause(ctx)
			return stop
		}
		left := m.o.Patience - time.Since(progress)
		if !canRetryImport(err) || left <= 0 {
			return stop
		}

		m.done.Retries++
		delay := backoff.Next()
		wait := min(delay/2+rand.N(delay), left)
		if m.o.Retrying != nil {
			m.o.Retrying(err, wait)
		}
		if !retry.Sleep(ctx, wait) {
			stop.Err = context.Cause(ctx)
			return stop
		}
	}

	if m.since > 0 {
		m.since = max(m.since, m.done.Index+1)
	}
	b.reset()
	return nil
}

// storedKey returns the key to which the server writes a record.
func (m *importer) storedKey(key string) string { return strings.TrimLeft(m.o.Prefix+key, "/") }

// readRevision sets m.since if it can. A stale read would make an earlier write look like one of this import.
func (m *importer) readRevision(ctx context.Context, key string) {
	ctx, cancel := context.WithTimeout(ctx, min(probeTimeout, m.o.Patience/2))
	defer cancel()
	if _, meta, err := m.c.Keys(ctx, m.storedKey(key), "", Consistent(), Held(), Limit(1)); err == nil {
		m.since = max(meta.Index, meta.Applied) + 1
	}
}

// markSuperseded searches history for the records that a retry leaves out. It returns only temporary errors.
func (m *importer) markSuperseded(ctx context.Context, b *batch, acked int) error {
	positions, prefix := map[string][]int{}, m.storedKey(b.ends[acked].key)
	for i, e := range b.ends {
		key := m.storedKey(e.key)
		positions[key] = append(positions[key], i)
		for !strings.HasPrefix(key, prefix) || !utf8.ValidString(prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	written := map[string]bool{}
	_, _, err := m.c.Changes(ctx, prefix, Span{From: m.since}, func(c Change) error {
		key := c.Record.Key
		if len(positions[key]) != 1 { // The later change of a repeated key may be the import's own.
			return nil
		}
		var p Pair
		i := positions[key][0]
		_ = json.Unmarshal(b.line(i), &p) // add has encoded it
		ttl, _ := time.ParseDuration(p.TTL)
		same := c.Op != OpDelete && c.Record.Copied().Equal(command.Content{Value: p.Value, Flags: p.Flags, TTL: ttl})
		written[key] = written[key] || same
		b.ends[i].superseded = written[key] && !same && !c.Expired()
		return nil
	}, Consistent(), Held())
	if err != nil && !errors.Is(err, command.ErrKeyNotFound) && canRetryImport(err) {
		return err
	}
	return nil
}

// awaitSuperseded waits for the required journals of the records that are not sent again, as their write would.
func (m *importer) awaitSuperseded(ctx context.Context, records []mark) error {
	for _, r := range records {
		if !r.superseded {
			continue
		}
		if err := m.c.AwaitRequiredJournals(ctx, m.storedKey(r.key)); err != nil {
			return err
		}
	}
	return nil
}

// try sends the unacknowledged records of a batch, and fails over between servers. acked points to
// the number of records that are already acknowledged. Whenever a server reports progress, try
// passes the new number to the callback, which must update *acked.
func (m *importer) try(ctx context.Context, b *batch, acked *int, acknowledge func(n int, index uint64)) error {
	r := request{
		method: http.MethodPut, path: m.path, query: m.waits.query, write: true, keepTTLs: m.o.KeepTTLs,
		contentType: "application/x-ndjson", accept: "application/x-ndjson, application/json",
	}
	return m.c.failover(ctx, r, func(s server) (bool, error) {
		var positions []int
		if r.body, positions = b.from(*acked); len(r.body) == 0 {
			m.done.Awaited = command.Awaited{}
			acknowledge(len(b.ends), 0)
			return false, nil
		}
		return m.c.receive(ctx, s, r, m.c.timeout+m.waits.wait, func(res *http.Response, body io.Reader) error {
			// Journals and sites receive revisions in order, so the result of the last request covers
			// all earlier ones.
			m.done.Awaited = command.Awaited{}
			err := readProgress(s, res, body, &m.done, func(n int, index uint64) {
				m.c.seen.note(index)
				if 0 <= n && n < len(positions) {
					acknowledge(positions[n], index)
				}
			})
			m.delivered = m.delivered || (m.done.Await != "" && !m.done.Undelivered)
			m.done.Undelivered = m.done.Undelivered && !m.delivered
			return err
		})
	})
}

// readProgress reads the progress lines of an import response and calls acknowledge for each. Only
// the last line has an Errors field.
func readProgress(s server, res *http.Response, r io.Reader, result *ImportResult, acknowledge func(n int, index uint64)) error {
	d := json.NewDecoder(r)
	for first := true; ; first = false {
		var line struct {
			Done   *uint64
			Index  uint64
			Errors json.RawMessage
			command.Awaited
			command.ImportNotes
		}
		err := d.Decode(&line)
		if first && (isUnexpectedJSON(err) || (err == nil && line.Done == nil)) {
			return foreignError(s, res, "not an import progress report")
		}
		if err != nil {
			return fmt.Errorf("the response was interrupted: %w", unexpectedEOF(err))
		}
		if line.Done != nil {
			acknowledge(int(*line.Done), line.Index)
		}
		if line.Errors != nil {
			result.Awaited = line.Awaited
			result.Add(line.ImportNotes)
			return bulkError(s, line.Errors)
		}
	}
}

// bulkError converts the Errors field of a stream's last line to an error, or to nil if the array
// is empty. The elements are error objects or plain strings. Only the first is used, because the
// server stops at the first error.
func bulkError(s server, raw json.RawMessage) error {
	var each []json.RawMessage
	if err := json.Unmarshal(raw, &each); err != nil {
		return fmt.Errorf("%s sent errors in an unknown format: %w", s.address, err)
	}
	if len(each) == 0 {
		return nil
	}
	var wire struct {
		Error, Code, Message, Hint string
		Status                     int
		Plan                       *command.Plan
	}
	if json.Unmarshal(each[0], &wire) != nil && json.Unmarshal(each[0], &wire.Message) != nil {
		wire.Message = string(each[0])
	}
	code := cmp.Or(wire.Error, wire.Code)
	return &Error{
		Address: s.address, Status: wire.Status,
		Code: code, Message: cmp.Or(wire.Message, code), Hint: wire.Hint, Plan: wire.Plan, sentinel: sentinelOf(code),
	}
}

// canRetryImport reports whether an import request that failed with err may succeed later. That is
// true for network errors and server-side failures, and false if the request itself was rejected.
func canRetryImport(err error) bool {
	if isMisconfigured(err) || errors.Is(err, command.ErrCommandLevel) {
		return false
	}
	apiErr, responded := errors.AsType[*Error](err)
	if !responded || errors.As(err, new(*UnreachableError)) {
		return true
	}
	return command.ClassLeaderless.Has(err) || errors.Is(err, command.ErrOutcomeUnknown) || apiErr.temporary()
}

// recordPrefix matches the prefix of a server's error message that gives a record's position in the
// request. The prefix would be misleading in an ImportError, which gives the position in the whole
// input.
var recordPrefix = regexp.MustCompile(`^Record \d+( \("(\\.|[^"\\])*"\))?: `)

// trimRecordPrefix removes recordPrefix from the message of err, in place.
func trimRecordPrefix(err error) error {
	if apiErr, ok := errors.AsType[*Error](err); ok {
		apiErr.Message = recordPrefix.ReplaceAllString(apiErr.Message, "")
	}
	return err
}
