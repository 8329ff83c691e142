package request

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
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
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
	maxBatchesKept   = 4096 // applied batches whose times a member remembers
	maxTracesAwaited = 1024 // traced entries that a member has not applied yet
	maxNotices       = 64   // concurrent notifications from the leader to one member
)

// spanSize is the size of an encoded span context: the trace ID followed by the span ID.
const spanSize = 16 + 8

// WriteTracer records the spans of traced writes. To create an "apply" span, it needs both the
// leader's notice that an entry is traced and the time at which the entry was applied. These can
// arrive in either order.
type WriteTracer struct {
	*core.Env
	state  core.StateReader
	router *core.Router

	mu      sync.Mutex
	batches []appliedBatch // guarded by mu; oldest first
	awaited []tracedEntry  // guarded by mu; traced entries that are not applied yet
	notices map[string]int // guarded by mu; notifications in flight, by member ID
}

func appendSpan(b []byte, s trace.SpanContext) []byte {
	traceID, spanID := s.TraceID(), s.SpanID()
	return append(append(b, traceID[:]...), spanID[:]...)
}

func decodeSpan(b []byte) trace.SpanContext {
	return trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID(b), SpanID: trace.SpanID(b[16:]), TraceFlags: trace.FlagsSampled, Remote: true,
	})
}

func (wt *WriteTracer) traced(ctx context.Context) bool {
	return wt.Cfg.Tracer != nil && trace.SpanContextFromContext(ctx).IsSampled()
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
func (wt *WriteTracer) forward(ctx context.Context, leader string, req []byte) ([]byte, error) {
	if !wt.traced(ctx) {
		return wt.router.CallMember(ctx, leader, peerproto.MethodPropose, req)
	}
	_, span := wt.Cfg.Tracer.Start(ctx, "forward", trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attribute.String("holdfast.leader", leader)))
	answer, err := wt.router.CallMember(ctx, leader, peerproto.MethodProposeTraced, bytesutil.AppendLarge(appendSpan(nil, span.SpanContext()), req))
	endSpan(span, err)
	return answer, err
}

// beginCommit starts the "commit" span of a write on the leader. It returns nil unless the write is traced.
func (wt *WriteTracer) beginCommit(ctx context.Context) (span trace.Span) {
	if wt.traced(ctx) {
		_, span = wt.Cfg.Tracer.Start(ctx, "commit")
	}
	return span
}

// endCommit ends the span of beginCommit, and asks the members for their "apply" spans.
func (wt *WriteTracer) endCommit(span trace.Span, term uint64, res command.Result, err error) {
	span.SetAttributes(
		attribute.Int64("holdfast.raft.term", int64(term)), attribute.Int64("holdfast.raft.index", int64(res.Entry)),
		attribute.Int64("holdfast.revision", int64(res.Revision)),
	)
	endSpan(span, err)
	if err == nil {
		wt.announceTrace(span.SpanContext(), res.Entry)
	}
}

// announceTrace notifies all members that an entry is traced. It does not wait for their responses.
func (wt *WriteTracer) announceTrace(parent trace.SpanContext, index uint64) {
	req := binary.BigEndian.AppendUint64(appendSpan(nil, parent), index)
	for _, m := range wt.state.Members() {
		if !wt.beginNotice(m.ID) {
			continue
		}
		go func() {
			defer wt.endNotice(m.ID)
			ctx, cancel := context.WithTimeout(context.Background(), wt.Cfg.Wait)
			defer cancel()
			// An unreachable member simply records no span.
			_, _ = wt.router.CallOn(ctx, m.ID, peerproto.MethodTraceEntry, req, wt.AnswerTraceEntry)
		}()
	}
}

// AnswerTraceEntry serves MethodTraceEntry.
func (wt *WriteTracer) AnswerTraceEntry(_ context.Context, req []byte) ([]byte, error) {
	if len(req) != spanSize+8 {
		return nil, command.ErrInvalidCommand.With("malformed trace notice of %d bytes", len(req))
	}
	if wt.Cfg.Tracer != nil {
		wt.follow(wt.Cfg.Tracer, tracedEntry{decodeSpan(req), binary.BigEndian.Uint64(req[spanSize:])})
	}
	return nil, nil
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

func (wt *WriteTracer) follow(tracer trace.Tracer, e tracedEntry) {
	wt.mu.Lock()
	defer wt.mu.Unlock()
	if i := slices.IndexFunc(wt.batches, func(b appliedBatch) bool { return e.index <= b.last }); i >= 0 {
		wt.batches[i].record(tracer, e)
	} else if len(wt.awaited) < maxTracesAwaited {
		wt.awaited = append(wt.awaited, e)
	}
}

// Applied is called when the state machine has applied the entries from first to last.
func (wt *WriteTracer) Applied(tracer trace.Tracer, first, last uint64, began time.Time) {
	b := appliedBatch{first, last, began, time.Now()}
	wt.mu.Lock()
	defer wt.mu.Unlock()
	wt.batches = append(wt.batches[max(len(wt.batches)+1-maxBatchesKept, 0):], b)
	wt.awaited = slices.DeleteFunc(wt.awaited, func(e tracedEntry) bool {
		if e.index <= last {
			b.record(tracer, e)
		}
		return e.index <= last
	})
}

func (wt *WriteTracer) beginNotice(member string) bool {
	wt.mu.Lock()
	defer wt.mu.Unlock()
	if wt.notices[member] == maxNotices {
		return false
	}
	wt.notices[member]++
	return true
}

func (wt *WriteTracer) endNotice(member string) {
	wt.mu.Lock()
	defer wt.mu.Unlock()
	wt.notices[member]--
	if wt.notices[member] == 0 {
		delete(wt.notices, member)
	}
}
