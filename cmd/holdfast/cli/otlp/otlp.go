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
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
)

const (
	tracesPath = "/v1/traces"
	// maxAttempts limits the requests for one batch while the collector is overloaded.
	maxAttempts = 5
	// firstBackoff is the delay before the first retry. It doubles with each retry.
	firstBackoff = 250 * time.Millisecond
	// maxRetryAfter is the longest Retry-After that is worth holding up later batches for.
	maxRetryAfter = 10 * time.Second
)

// Config selects the collector and the sampling ratio.
type Config struct {
	// Endpoint is the collector's URL. /v1/traces is appended unless the path ends with it.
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
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return nil, errors.New("the endpoint is not an http or https URL")
	}
	if !strings.HasSuffix(u.Path, tracesPath) {
		u = u.JoinPath(tracesPath)
	}
	if !(c.Ratio >= 0 && c.Ratio <= 1) {
		return nil, fmt.Errorf("the ratio %v is not between 0 and 1", c.Ratio)
	}
	e := &exporter{url: u.String(), header: http.Header{"Content-Type": {"application/json"}}, log: log}
	for pair := range strings.FieldsFuncSeq(c.Headers, func(r rune) bool { return r == ',' }) {
		name, value, ok := strings.Cut(pair, "=")
		if value, err = url.PathUnescape(value); !ok || err != nil {
			return nil, errors.New("each header must have the form name=value")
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
	err := e.export(ctx, spans)
	if err != nil && !e.failing {
		e.log.Warn("cannot export traces; spans are dropped until the collector accepts them", "error", err)
	} else if err == nil && e.failing {
		e.log.Info("the trace collector accepts spans again")
	}
	e.failing = err != nil
	return nil
}

func (*exporter) Shutdown(context.Context) error { return nil }

// export sends one batch, and retries after the statuses that OTLP defines as temporary.
func (e *exporter) export(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	body, err := json.Marshal(encodeRequest(spans))
	if err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		res, err := e.post(ctx, body)
		if err != nil {
			return err
		}
		if res.ok() {
			return res.rejection(len(spans))
		}
		err = fmt.Errorf("the collector responded with %s", res.Status)
		delay, retry := res.retryDelay(attempt)
		if !retry {
			return err
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return err
		}
	}
}

func (e *exporter) post(ctx context.Context, body []byte) (response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url, bytes.NewReader(body))
	if err != nil {
		return response{}, err
	}
	req.Header = e.header
	res, err := client.Do(req)
	if err != nil {
		return response{}, errors.Unwrap(err) // drop the url.Error, which would quote the endpoint's credentials
	}
	defer res.Body.Close()
	content, _ := io.ReadAll(io.LimitReader(res.Body, 64<<10)) // the status is valid without the body
	return response{res, content}, nil
}

// response is a response of the collector, with the content of its closed body.
type response struct {
	*http.Response
	content []byte
}

func (r response) ok() bool { return r.StatusCode/100 == 2 }

// rejection returns an error if a successful response reports rejected spans. OTLP forbids sending
// those again.
func (r response) rejection(sent int) error {
	var body struct {
		PartialSuccess struct {
			RejectedSpans json.Number // a number or a string
			ErrorMessage  string
		}
	}
	_ = json.Unmarshal(r.content, &body) // any other body means that nothing was rejected
	if n, _ := body.PartialSuccess.RejectedSpans.Int64(); n > 0 {
		return fmt.Errorf("the collector rejected %d of %d spans: %.200q", n, sent, body.PartialSuccess.ErrorMessage)
	}
	return nil
}

// retryDelay reports whether to repeat a request after the given attempt has failed, and how long
// to wait first.
func (r response) retryDelay(attempt int) (delay time.Duration, retry bool) {
	switch r.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
	default:
		return 0, false
	}
	delay = firstBackoff << (attempt - 1)
	after := r.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(after, 10, 32); err == nil {
		delay = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(after); err == nil {
		delay = time.Until(at)
	}
	return delay, attempt < maxAttempts && delay <= maxRetryAfter
}
