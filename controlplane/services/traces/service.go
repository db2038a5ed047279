// Package traces sends a trace of each run to an OpenTelemetry receiver, using OTLP over HTTP.
//
// The Raft entry that finishes a run or an attempt also adds its timings to a queue in Barn. The leader sends the
// queued records and deletes those that the receiver has accepted. As a result, no run waits for the receiver, and
// an outage or a leader change loses no spans. A span may be delivered twice, with the same ID.
package traces

import (
	"context"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/wake"
)

const opSet = "set the trace receiver"

// Service defines TraceService.
func Service() service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	return service.Definition{
		Desc: &v1.TraceService_ServiceDesc,
		REST: v1.RegisterTraceServiceHandler,
		Rules: map[string]service.Rule{
			v1.TraceService_GetReceiver_FullMethodName: operators,
			v1.TraceService_SetReceiver_FullMethodName: operators,
		},
		New:         func(h *service.Host, _ *runs.Manager) any { return newServer(h) },
		Commands:    register,
		RunMeasured: enqueue,
		Restoring:   keepCurrentReceiver,
	}
}

// keepCurrentReceiver preserves the current receiver and queue during a restore, so that traces are not sent to a
// former receiver.
func keepCurrentReceiver(backup *barn.Tx, current barn.View) {
	for _, p := range []string{prefix, model.TracingKey, secrets.ClusterSecretKey(receiverPath)} {
		backup.ReplaceAll(current, p)
	}
}

// server implements TraceService. On the leader it also sends the queued records.
type server struct {
	v1.UnimplementedTraceServiceServer
	host *service.Host

	receiverMu  sync.Mutex            // serializes receiver changes, each of which takes two Raft entries
	changed     chan struct{}         // wakes up the sender
	deliveryErr atomic.Pointer[error] // error from the last delivery
}

func newServer(h *service.Host) *server { return &server{host: h, changed: make(chan struct{}, 1)} }

// GetReceiver implements TraceService.
func (s *server) GetReceiver(ctx context.Context, _ *v1.GetTraceReceiverRequest) (*v1.TraceReceiver, error) {
	v, err := s.host.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	tracing, err := model.ReadTracing(v)
	if err != nil || !tracing.On {
		return &v1.TraceReceiver{}, err
	}
	r, err := readReceiver(s.host.Secrets, v)
	if err != nil {
		return nil, err
	}
	t, err := readTotals(v)
	if err != nil {
		return nil, err
	}
	out := &v1.TraceReceiver{
		Url: r.URL, HeaderNames: slices.Sorted(maps.Keys(r.Headers)), Link: tracing.Link,
		Waiting: t.Records, Dropped: t.Dropped, DroppedWhy: t.DropReason,
	}
	if p := s.deliveryErr.Load(); p != nil {
		out.Problem, out.Hint = (*p).Error(), errs.HintOf(*p)
	}
	return out, nil
}

// SetReceiver implements TraceService.
func (s *server) SetReceiver(ctx context.Context, req *v1.SetTraceReceiverRequest) (*v1.TraceReceiver, error) {
	r, err := s.checkReceiver(ctx, req)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(r)
	if err != nil {
		return nil, errs.E(errs.Internal, opSet, "%w", err)
	}
	s.receiverMu.Lock()
	defer s.receiverMu.Unlock()
	if _, err := s.host.Secrets.Put(ctx, service.CallerOf(ctx).String(), req.GetRequestId()+"/secret", secrets.Cluster, receiverPath, data); err != nil {
		return nil, err
	}
	if err := s.host.Propose(ctx, cmdSet, setPayload{URL: r.URL, Link: req.GetLink()}, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	barn.AfterCommit(ctx, s.restartDelivery)
	return s.GetReceiver(ctx, nil)
}

func (s *server) restartDelivery() {
	s.deliveryErr.Store(nil)
	wake.Up(s.changed)
}

// checkReceiver validates the receiver in a request and sends it a test span. It returns the receiver if the span is
// accepted. An empty request yields an empty receiver.
func (s *server) checkReceiver(ctx context.Context, req *v1.SetTraceReceiverRequest) (receiver, error) {
	r, link := receiver{URL: req.GetUrl(), CA: req.GetCa(), Headers: req.GetHeaders()}, req.GetLink()
	if r.URL+r.CA+link == "" && len(r.Headers) == 0 {
		return r, nil
	}
	if u, err := url.Parse(link); link != "" && (err != nil || !isHTTPURL(u) || !strings.Contains(link, model.TraceIDPlaceholder)) {
		return r, errs.E(errs.Invalid, opSet, "%q is not an http or https URL that contains %s", link, model.TraceIDPlaceholder).WithField("link").
			WithHint("use a link such as https://jaeger.example.com/trace/%s", model.TraceIDPlaceholder)
	}
	if err := r.normalize(); err != nil {
		return r, err
	}
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return r, err
	}
	e, err := newExporter(v, r)
	if err != nil {
		return r, err
	}
	defer e.close()
	if err := e.sendTestSpan(ctx); err != nil {
		// Do not return Unavailable, because clients would retry the request.
		return r, errs.E(errs.Invalid, opSet, "the test span was not delivered: %w", err).WithField("url").WithHint("%s", errs.HintOf(err))
	}
	return r, nil
}
