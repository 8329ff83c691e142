package http

import (
	"cmp"
	nethttp "net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// startSpan begins the span of a request to the API, below the client's if it sent a traceparent. Probes, scrapes and
// the page's files have none. A span names the route, never a key.
func (x *exchange) startSpan(rt *route) {
	if !strings.HasPrefix(rt.path, "/v1/") {
		return
	}
	ctx := propagation.TraceContext{}.Extract(x.r.Context(), propagation.HeaderCarrier(x.r.Header))
	ctx, span := x.s.cfg.Tracer.Start(ctx, rt.method+" "+rt.path, trace.WithSpanKind(trace.SpanKindServer))
	if !span.IsRecording() {
		return
	}
	x.r, x.span = x.r.WithContext(ctx), span
	span.SetAttributes(
		attribute.String("http.request.method", rt.method), attribute.String("http.route", rt.path),
		attribute.String("holdfast.request_id", x.requestID()),
	)
}

func (x *exchange) endSpan() {
	status := cmp.Or(x.lateStatus, x.w.Status())
	x.span.SetAttributes(attribute.Int("http.response.status_code", status))
	if status >= nethttp.StatusInternalServerError {
		x.span.SetStatus(codes.Error, "")
	}
	x.span.End()
}
