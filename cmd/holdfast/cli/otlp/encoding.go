package otlp

import (
	"strconv"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// message is an OTLP message in the JSON encoding, in which IDs are hexadecimal, enums are numbers,
// and 64-bit integers are strings.
type message map[string]any

// statusError is OTLP's STATUS_CODE_ERROR. The SDK uses a different number for it.
const statusError = 2

// encodeRequest builds an ExportTraceServiceRequest from the spans of one tracer. It omits events
// and links, which Holdfast's spans do not have.
func encodeRequest(spans []sdk.ReadOnlySpan) message {
	encoded := make([]message, len(spans))
	for i, s := range spans {
		c := s.SpanContext()
		encoded[i] = message{
			"traceId": c.TraceID().String(), "spanId": c.SpanID().String(), "traceState": c.TraceState().String(),
			"name": s.Name(), "kind": int(s.SpanKind()), "attributes": encodeAttributes(s.Attributes()),
			"startTimeUnixNano": strconv.FormatInt(s.StartTime().UnixNano(), 10),
			"endTimeUnixNano":   strconv.FormatInt(s.EndTime().UnixNano(), 10),
		}
		if s.Parent().IsValid() {
			encoded[i]["parentSpanId"] = s.Parent().SpanID().String()
		}
		if s.Status().Code == codes.Error {
			encoded[i]["status"] = message{"code": statusError, "message": s.Status().Description}
		}
	}
	return message{"resourceSpans": []message{{
		"resource":   message{"attributes": encodeAttributes(spans[0].Resource().Attributes())},
		"scopeSpans": []message{{"scope": message{"name": spans[0].InstrumentationScope().Name}, "spans": encoded}},
	}}}
}

// encodeAttributes encodes integer and string attributes, the only types that Holdfast uses.
func encodeAttributes(attributes []attribute.KeyValue) []message {
	encoded := make([]message, len(attributes))
	for i, a := range attributes {
		value := message{"stringValue": a.Value.AsString()}
		if a.Value.Type() == attribute.INT64 {
			value = message{"intValue": strconv.FormatInt(a.Value.AsInt64(), 10)}
		}
		encoded[i] = message{"key": a.Key, "value": value}
	}
	return encoded
}
