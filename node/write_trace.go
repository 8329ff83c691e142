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

// A traced write has a "forward" span on the node that received it, a "commit" span on the leader,
// and an "apply" span on each member.
//
// The trace context is not part of the log entry, so it is never stored or replayed, and members
// may have different tracing settings. Instead, the leader notifies each member of the entry's
// index after the commit. Each member remembers when it applied its recent entries, and creates the
// span from those times.

// Spans are dropped when these limits are exceeded.
const (
	appliesKept   = 4096 // applied batches whose times a member remembers
	tracesAwaited = 1024 // traced entries that a member has not applied yet
	noticesAtOnce = 64   // concurrent notifications from the leader to one member
)

// spanSize is the size of an encoded span context: the trace ID followed by the span ID.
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

func (et *writeTracer) traced(ctx context.Context) bool {
	return et.cfg.Tracer != nil && trace.SpanContextFromContext(ctx).IsSampled()
}

// endSpan ends a span. It records only the code of err, because the message may contain a key.
func endSpan(span trace.Span, err error) {
	if coded, ok := errors.AsType[*command.Error](err); ok {
		span.SetStatus(codes.Error, coded.Code)
	} else if err != nil {
		span.SetStatus(codes.Error, "")
	}
	span.End()
}

// forward sends a proposal to the leader, within a "forward" span if the write is traced.
func (et *writeTracer) forward(ctx context.Context, leader string, req []byte) ([]byte, error) {
	if !et.traced(ctx) || et.state.Level() < command.LevelTraces {
		return et.router.callMember(ctx, leader, methodPropose, req)
	}
	_, span := et.cfg.Tracer.Start(ctx, "forward", trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attribute.String("holdfast.leader", leader)))
	answer, err := et.router.callMember(ctx, leader, methodProposeTraced, bytesutil.AppendLarge(appendSpan(nil, span.SpanContext()), req))
	endSpan(span, err)
	return answer, err
}

// commit submits a write on the leader, within a "commit" span if the write is traced.
func (et *writeTracer) commit(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	if !et.traced(ctx) {
		return et.gate.submit(ctx, w)
	}
	_, span := et.cfg.Tracer.Start(ctx, "commit")
	res, err := et.gate.submit(ctx, w)
	span.SetAttributes(
		attribute.Int64("holdfast.raft.term", int64(w.Term)), attribute.Int64("holdfast.raft.index", int64(res.Entry)),
		attribute.Int64("holdfast.revision", int64(res.Revision)),
	)
	endSpan(span, err)
	if err == nil {
		et.announceTrace(span.SpanContext(), res.Entry)
	}
	return res, err
}

// announceTrace notifies all members that an entry is traced. It does not wait for their responses.
func (et *writeTracer) announceTrace(parent trace.SpanContext, index uint64) {
	req := binary.BigEndian.AppendUint64(appendSpan(nil, parent), index)
	for _, m := range et.state.Members() {
		if m.Level < command.LevelTraces || !et.beginNotice(m.ID) {
			continue
		}
		go func() {
			defer et.endNotice(m.ID)
			ctx, cancel := context.WithTimeout(context.Background(), et.cfg.Wait)
			defer cancel()
			// An unreachable member simply records no span.
			_, _ = et.router.callOn(ctx, m.ID, methodTraceEntry, req, et.answerTraceEntry)
		}()
	}
}

func (et *writeTracer) answerTraceEntry(_ context.Context, req []byte) ([]byte, error) {
	if len(req) != spanSize+8 {
		return nil, command.ErrInvalidCommand.With("notice of %d bytes", len(req))
	}
	if et.cfg.Tracer != nil {
		et.follow(et.cfg.Tracer, tracedEntry{decodeSpan(req), binary.BigEndian.Uint64(req[spanSize:])})
	}
	return nil, nil
}

// writeTracer records the spans of traced writes. It matches traced entries with the times at which
// they were applied, whichever is known first.
type writeTracer struct {
	*env
	state StateReader
	gate  interface {
		submit(ctx context.Context, w groupcommit.Write) (command.Result, error)
	}
	router *router

	mu      sync.Mutex
	batches []appliedBatch // guarded by mu; oldest first
	awaited []tracedEntry  // guarded by mu; traced entries that are not applied yet
	notices map[string]int // guarded by mu; notifications in flight, by member ID
}

type tracedEntry struct {
	parent trace.SpanContext
	index  uint64
}

type appliedBatch struct {
	first, last  uint64
	began, ended time.Time
}

// record creates the "apply" span for an entry whose index is at most b.last. An entry before the
// batch gets no span, because it arrived in a state transfer or its batch has been forgotten.
func (b appliedBatch) record(tracer trace.Tracer, e tracedEntry) {
	if e.index >= b.first {
		_, span := tracer.Start(trace.ContextWithSpanContext(context.Background(), e.parent), "apply", trace.WithTimestamp(b.began))
		span.End(trace.WithTimestamp(b.ended))
	}
}

func (et *writeTracer) follow(tracer trace.Tracer, e tracedEntry) {
	et.mu.Lock()
	defer et.mu.Unlock()
	if i := slices.IndexFunc(et.batches, func(b appliedBatch) bool { return e.index <= b.last }); i >= 0 {
		et.batches[i].record(tracer, e)
	} else if len(et.awaited) < tracesAwaited {
		et.awaited = append(et.awaited, e)
	}
}

// applied is called when the state machine has applied the entries from first to last.
func (et *writeTracer) applied(tracer trace.Tracer, first, last uint64, began time.Time) {
	b := appliedBatch{first, last, began, time.Now()}
	et.mu.Lock()
	defer et.mu.Unlock()
	et.batches = append(et.batches[max(len(et.batches)+1-appliesKept, 0):], b)
	et.awaited = slices.DeleteFunc(et.awaited, func(e tracedEntry) bool {
		if e.index <= last {
			b.record(tracer, e)
		}
		return e.index <= last
	})
}

func (et *writeTracer) beginNotice(member string) bool {
	et.mu.Lock()
	defer et.mu.Unlock()
	if et.notices[member] == noticesAtOnce {
		return false
	}
	if et.notices == nil {
		et.notices = map[string]int{}
	}
	et.notices[member]++
	return true
}

func (et *writeTracer) endNotice(member string) {
	et.mu.Lock()
	defer et.mu.Unlock()
	if et.notices[member]--; et.notices[member] == 0 {
		delete(et.notices, member)
	}
}
