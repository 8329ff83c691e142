// Package otlp sends spans to an OpenTelemetry collector, using OTLP over HTTP with the JSON
// encoding.
//
// The OpenTelemetry SDK samples and batches the spans. Its own exporters are not used, because even
// the one for HTTP would link gRPC into the binary.
package otlp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// Config selects the collector and the sampling ratio.
type Config struct {
	// Endpoint is the collector's URL. The path defaults to /v1/traces.
	Endpoint string
	// Headers are sent with each export. The format is that of OTEL_EXPORTER_OTLP_HEADERS:
	// name=value,name=value.
	Headers string
	// Ratio is the fraction of requests to trace, among the requests whose client has made no
	// sampling decision.
	Ratio float64
}

// Check validates the configuration. Its error does not quote the endpoint or the headers, which
// may contain credentials.
func (c Config) Check() error {
	_, err := c.exporter(nil)
	return err
}

func (c Config) exporter(log hclog.Logger) (*exporter, error) {
	u, err := url.Parse(c.Endpoint)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("the endpoint is no http or https URL")
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/v1/traces"
	}
	if !(c.Ratio >= 0 && c.Ratio <= 1) {
		return nil, fmt.Errorf("the ratio %v is not between 0 and 1", c.Ratio)
	}
	e := &exporter{url: u.String(), header: http.Header{"Content-Type": {"application/json"}}, log: log}
	for pair := range strings.FieldsFuncSeq(c.Headers, func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(pair, "=")
		if value, err = url.PathUnescape(value); !ok || err != nil {
			return nil, errors.New("a header is not written as name=value")
		}
		e.header.Set(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	return e, nil
}

// NewProvider returns the tracer provider of a node. Spans that the collector does not accept are
// dropped, so no request waits for the collector.
func NewProvider(c Config, node, site, version string, log hclog.Logger) (*sdk.TracerProvider, error) {
	e, err := c.exporter(log)
	if err != nil {
		return nil, err
	}
	who, err := resource.Merge(resource.NewSchemaless(
		attribute.String("service.name", "holdfast"), attribute.String("service.version", version),
		attribute.String("service.instance.id", node), attribute.String("holdfast.site", site),
	), resource.Environment())
	if err != nil {
		return nil, err
	}
	return sdk.NewTracerProvider(sdk.WithBatcher(e), sdk.WithResource(who), sdk.WithSampler(sdk.ParentBased(sdk.TraceIDRatioBased(c.Ratio)))), nil
}

// client does not follow redirects. A redirect would send the credentials in the headers elsewhere,
// and a login page would look like a successful export.
var client = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// exporter implements sdk.SpanExporter, whose calls never overlap.
type exporter struct {
	url     string
	header  http.Header
	log     hclog.Logger
	failing bool
}

// ExportSpans logs when exports start and stop failing. It returns no error, because the SDK would
// print each one outside the log's format.
func (e *exporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	if len(spans) == 0 {
		return nil
	}
	err := e.post(ctx, spans)
	if err != nil && !e.failing {
		e.log.Warn("spans are dropped until the collector takes them", "error", err)
	} else if err == nil && e.failing {
		e.log.Info("the collector takes spans again")
	}
	e.failing = err != nil
	return nil
}

func (*exporter) Shutdown(context.Context) error { return nil }

func (e *exporter) post(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	body, err := json.Marshal(encodeRequest(spans))
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = e.header
	res, err := client.Do(req)
	if err != nil {
		return errors.Unwrap(err) // drop the url.Error, which would quote the endpoint's credentials
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, 64<<10) // so that the connection is reused
	if res.StatusCode/100 != 2 {
		return fmt.Errorf("it answers %s", res.Status)
	}
	return nil
}
