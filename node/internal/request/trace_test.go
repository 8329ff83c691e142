package request

import (
	"testing"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestWriteTracer_RecordsAnAppliedEntryWheneverItsNoticeArrives(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		spans := tracetest.NewSpanRecorder()
		n.Cfg.Tracer = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)).Tracer("")
		_, commit := n.Cfg.Tracer.Start(t.Context(), "commit")
		notify := func(index uint64) {
			coretest.Must(t, coretest.Err(l.Tracer.AnswerTraceEntry(t.Context(), append(appendSpan(nil, commit.SpanContext()), numbers(index)...))))
		}
		notify(9) // it arrives in a state transfer
		notify(10)
		l.Tracer.Applied(n.Cfg.Tracer, 10, 11, time.Now())
		notify(11)
		notify(12)
		coretest.Equal(t, "spans", len(spans.Ended()), 2)
		for _, s := range spans.Ended() {
			coretest.Equal(t, "parent", s.Parent().SpanID(), commit.SpanContext().SpanID())
		}
	})
}
