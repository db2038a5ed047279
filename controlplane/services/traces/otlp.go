package traces

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/authorities"
	"github.com/runink/runink/internal/errs"
)

const (
	protobufType  = "application/x-protobuf"
	exportTimeout = 10 * time.Second
	maxAnswer     = 64 << 10

	endpointHint = "check that the URL is the receiver's OTLP/HTTP endpoint for traces, usually port 4318 and a path that ends in /v1/traces"
)

// exporter posts spans to a receiver.
type exporter struct {
	to       receiver
	resource *resourcepb.Resource
	client   http.Client
}

func newExporter(v barn.View, to receiver) (*exporter, error) {
	cluster, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	roots, err := authorities.Pool(to.CA)
	if err != nil {
		return nil, err
	}
	return &exporter{
		to:       to,
		resource: &resourcepb.Resource{Attributes: attributes{text("service.name", "runink"), text("runink.cluster", cluster.Name)}},
		client: http.Client{
			Timeout: exportTimeout,
			Transport: &http.Transport{
				Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, IdleConnTimeout: time.Minute,
			},
			// A redirect would pass the secret headers on to another host.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}, nil
}

func (e *exporter) close() { e.client.CloseIdleConnections() }

// test sends one span in a trace of its own.
func (e *exporter) test(ctx context.Context) error {
	var ids [24]byte
	rand.Read(ids[:])
	now := uint64(time.Now().UnixNano())
	rejected, err := e.export(ctx, []*tracepb.Span{{TraceId: ids[:16], SpanId: ids[16:], Name: "connection test", StartTimeUnixNano: now, EndTimeUnixNano: now}})
	if rejected != "" {
		return errs.E(errs.Unavailable, "", "%s", rejected).WithHint("see the receiver's log")
	}
	return err
}

// export posts spans. If the receiver accepts the request but rejects some spans, rejected says so; OTLP forbids
// sending such a request again.
func (e *exporter) export(ctx context.Context, spans []*tracepb.Span) (rejected string, err error) {
	resp, err := e.post(ctx, &collectorpb.ExportTraceServiceRequest{ResourceSpans: []*tracepb.ResourceSpans{{
		Resource: e.resource, ScopeSpans: []*tracepb.ScopeSpans{{Scope: &commonpb.InstrumentationScope{Name: "runink"}, Spans: spans}},
	}}})
	if err != nil {
		return "", unreachable(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return "", unreachable(err)
	}
	if resp.StatusCode/100 != 2 {
		return "", refusalOf(resp, body)
	}
	if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") {
		return "", errs.E(errs.Unavailable, "", "the receiver answered with a web page").WithHint(endpointHint)
	}
	// The status alone means success, so a body in another format is not an error.
	var answer collectorpb.ExportTraceServiceResponse
	if proto.Unmarshal(body, &answer) == nil && answer.GetPartialSuccess().GetRejectedSpans() > 0 {
		rejected = fmt.Sprintf("the receiver rejected %d spans: %.300q", answer.PartialSuccess.RejectedSpans, answer.PartialSuccess.ErrorMessage)
	}
	return rejected, nil
}

func (e *exporter) post(ctx context.Context, m proto.Message) (*http.Response, error) {
	data, err := proto.Marshal(m)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.to.URL, bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "runink")
	for name, value := range e.to.Headers {
		req.Header.Set(name, value)
	}
	req.Header.Set("Content-Type", protobufType)
	return e.client.Do(req)
}

func unreachable(err error) error {
	e := errs.E(errs.Unavailable, "", "%w", err)
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return e.WithHint("give the root that signed the receiver's certificate with --ca")
	}
	return e.WithHint("check that the receiver is up, that the control nodes can reach it, and that its port speaks OTLP over HTTP, not gRPC")
}

func refusalOf(resp *http.Response, body []byte) error {
	r := service.RefusalOf("receiver", resp, body)
	var status statuspb.Status
	if resp.Header.Get("Content-Type") == protobufType && proto.Unmarshal(body, &status) == nil {
		r.Message = status.GetMessage()
	}
	hint := endpointHint
	switch {
	case r.Status == http.StatusUnauthorized || r.Status == http.StatusForbidden:
		hint = "give valid credentials with --headers"
	case r.Status == http.StatusTooManyRequests || r.Status >= http.StatusInternalServerError:
		hint = "check the receiver's health and quota"
	}
	return errs.E(errs.Unavailable, "", "%w", r).WithHint("%s", hint)
}
