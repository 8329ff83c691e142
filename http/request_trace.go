package http

import (
	nethttp "net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// startSpan starts the trace span of an API request, as a child of the client's span if the request
// has a traceparent header. Probes, metric scrapes and files of the web UI are not traced. A span
// names the route, never a key.
func (x *Exchange) startSpan(rt *route) {
	if !strings.HasPrefix(rt.path, "/v1/") {
		return
	}
	ctx := propagation.TraceContext{}.Extract(x.Context(), propagation.HeaderCarrier(x.Request.Header))
	ctx, span := x.s.cfg.Tracer.Start(ctx, rt.method+" "+rt.path, trace.WithSpanKind(trace.SpanKindServer))
	if !span.IsRecording() {
		return
	}
	x.Request, x.span = x.Request.WithContext(ctx), span
	span.SetAttributes(
		attribute.String("http.request.method", rt.method), attribute.String("http.route", rt.path),
		attribute.String("holdfast.request_id", x.requestID()),
	)
}

func (x *Exchange) endSpan() {
	status := x.finalStatus()
	x.span.SetAttributes(attribute.Int("http.response.status_code", status))
	if status >= nethttp.StatusInternalServerError {
		x.span.SetStatus(codes.Error, "")
	}
	x.span.End()
}
