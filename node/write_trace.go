package node

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// A traced write has the spans "forward" where it came in, "commit" on the leader, and "apply" on each member.
//
// Its trace travels beside the log, not in it: so nothing of it is stored or replayed, and members need not agree on
// tracing. After the commit the leader tells each member which entry it was. The member remembers when it applied its
// latest entries, and makes the span from that.

// Beyond these bounds spans are left out.
const (
	appliesKept   = 4096 // batches whose times a member remembers
	tracesAwaited = 1024 // traced entries that it has not applied yet
	noticesAtOnce = 64   // calls of the leader to one member
)

// spanSize is that of a span's name on the wire: the trace's id, then its own.
const spanSize = 16 + 8

func appendSpan(b []byte, s trace.SpanContext) []byte {
	traceID, spanID := s.TraceID(), s.SpanID()
	return append(append(b, traceID[:]...), spanID[:]...)
}

func decodeSpan(b []byte) trace.SpanContext {
	return trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID(b), SpanID: trace.SpanID(b[16:]), TraceFlags: trace.FlagsSampled, Remote: true,
	})
}

func (n *Node) traced(ctx context.Context) bool {
	return n.cfg.Tracer != nil && trace.SpanContextFromContext(ctx).IsSampled()
}

// endSpan notes only the code of an error: its text may name a key.
func endSpan(span trace.Span, err error) {
	if coded, ok := errors.AsType[*command.Error](err); ok {
		span.SetStatus(codes.Error, coded.Code)
	} else if err != nil {
		span.SetStatus(codes.Error, "")
	}
	span.End()
}

// forward calls methodPropose on the leader.
func (n *Node) forward(ctx context.Context, leader string, req []byte) ([]byte, error) {
	if !n.traced(ctx) || n.parts.State.Level() < command.LevelTraces {
		return n.callMember(ctx, leader, methodPropose, req)
	}
	_, span := n.cfg.Tracer.Start(ctx, "forward", trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attribute.String("holdfast.leader", leader)))
	answer, err := n.callMember(ctx, leader, methodProposeTraced, bytesutil.AppendLarge(appendSpan(nil, span.SpanContext()), req))
	endSpan(span, err)
	return answer, err
}

// commit is submit, with the spans of a write that is traced.
func (n *Node) commit(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	if !n.traced(ctx) {
		return n.submit(ctx, w)
	}
	_, span := n.cfg.Tracer.Start(ctx, "commit")
	res, err := n.submit(ctx, w)
	span.SetAttributes(
		attribute.Int64("holdfast.raft.term", int64(w.Term)), attribute.Int64("holdfast.raft.index", int64(res.Entry)),
		attribute.Int64("holdfast.revision", int64(res.Revision)),
	)
	endSpan(span, err)
	if err == nil {
		n.announceTrace(span.SpanContext(), res.Entry)
	}
	return res, err
}

// announceTrace tells all members that an entry is traced, and waits for none.
func (n *Node) announceTrace(parent trace.SpanContext, index uint64) {
	req := binary.BigEndian.AppendUint64(appendSpan(nil, parent), index)
	for _, m := range n.parts.State.Members() {
		if m.Level < command.LevelTraces || !n.traces.beginNotice(m.ID) {
			continue
		}
		go func() {
			defer n.traces.endNotice(m.ID)
			ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Wait)
			defer cancel()
			_, _ = n.callOn(ctx, m.ID, methodTraceEntry, req, n.answerTraceEntry) // a member that is away has no span
		}()
	}
}

func (n *Node) answerTraceEntry(_ context.Context, req []byte) ([]byte, error) {
	if len(req) != spanSize+8 {
		return nil, command.ErrInvalidCommand.With("notice of %d bytes", len(req))
	}
	if n.cfg.Tracer != nil {
		n.traces.follow(n.cfg.Tracer, tracedEntry{decodeSpan(req), binary.BigEndian.Uint64(req[spanSize:])})
	}
	return nil, nil
}

// entryTraces brings traced entries and the times at which they are applied together, whichever comes first.
type entryTraces struct {
	mu      sync.Mutex
	batches []appliedBatch // guarded by mu; the newest last
	awaited []tracedEntry  // guarded by mu; all behind the newest batch
	notices map[string]int // guarded by mu; calls under way, by member
}

type tracedEntry struct {
	parent trace.SpanContext
	index  uint64
}

type appliedBatch struct {
	first, last  uint64
	began, ended time.Time
}

// record makes the span of an entry that is not behind the batch. One before it came by a copy, or is forgotten.
func (b appliedBatch) record(tracer trace.Tracer, e tracedEntry) {
	if e.index >= b.first {
		_, span := tracer.Start(trace.ContextWithSpanContext(context.Background(), e.parent), "apply", trace.WithTimestamp(b.began))
		span.End(trace.WithTimestamp(b.ended))
	}
}

func (t *entryTraces) follow(tracer trace.Tracer, e tracedEntry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.IndexFunc(t.batches, func(b appliedBatch) bool { return e.index <= b.last }); i >= 0 {
		t.batches[i].record(tracer, e)
	} else if len(t.awaited) < tracesAwaited {
		t.awaited = append(t.awaited, e)
	}
}

// applied is told when the state machine is done with the entries from first to last.
func (t *entryTraces) applied(tracer trace.Tracer, first, last uint64, began time.Time) {
	b := appliedBatch{first, last, began, time.Now()}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.batches = append(t.batches[max(len(t.batches)+1-appliesKept, 0):], b)
	t.awaited = slices.DeleteFunc(t.awaited, func(e tracedEntry) bool {
		if e.index <= last {
			b.record(tracer, e)
		}
		return e.index <= last
	})
}

func (t *entryTraces) beginNotice(member string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.notices[member] == noticesAtOnce {
		return false
	}
	if t.notices == nil {
		t.notices = map[string]int{}
	}
	t.notices[member]++
	return true
}

func (t *entryTraces) endNotice(member string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.notices[member]--; t.notices[member] == 0 {
		delete(t.notices, member)
	}
}
