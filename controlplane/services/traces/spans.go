package traces

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// Paths of the spans that are parents of attempt spans. A span ID is a hash of the run ID and the span's path. An
// attempt can therefore refer to its parent before the parent has ended, and a span that is sent twice has the same
// ID both times.
const (
	rootPath        = "run"
	publicationPath = rootPath + "/publication"
)

// sampled is the "sampled" flag of W3C Trace Context.
const sampled = 1

// span describes one span of a record.
type span struct {
	name         string
	start, end   model.Nanos
	carriesError bool // the span gets the record's error status, if the record has an error
	attributes   attributes
}

// builder collects the spans of a record.
type builder struct {
	*lifecycle.Measured
	traceID []byte
	common  attributes
	spans   []*tracepb.Span
}

// spansOf converts a record to the spans that docs/operate/traces.md describes.
func spansOf(m *lifecycle.Measured) ([]*tracepb.Span, error) {
	trace, traceErr := hex.DecodeString(m.Trace.ID)
	caller, callerErr := hex.DecodeString(m.Trace.Parent)
	if err := errors.Join(traceErr, callerErr); err != nil {
		return nil, errs.E(errs.Corrupt, "read the trace of run "+m.RunID, "%w", err)
	}
	b := &builder{Measured: m, traceID: trace, common: attributes{
		stringAttr("runink.run", m.RunID), stringAttr("runink.pipeline", m.Pipeline), stringAttr("runink.herd", m.Herd),
	}}
	if m.Attempt != nil {
		b.attempt(m.Attempt)
	} else {
		b.run(m.Run, caller)
	}
	return b.spans, nil
}

func (b *builder) run(r *lifecycle.MeasuredRun, caller []byte) {
	b.add(rootPath, caller, span{"run " + b.Pipeline, b.Trace.Received, b.Ended, true, attributes{
		stringAttr("runink.state", b.Outcome), stringAttr("runink.owner", r.Owner),
	}})
	b.children(rootPath,
		span{name: "submission", start: b.Trace.Received, end: r.Submitted},
		span{name: "placement", start: r.Unplaced, end: b.Ended},
		span{name: "commit", start: r.Committing, end: cmp.Or(r.Committed, b.Ended), carriesError: r.Committed == 0},
	)
	if r.Publishes {
		b.add(publicationPath, b.id(rootPath), span{name: "publication", start: r.Committed, end: b.Ended, carriesError: true})
	}
}

func (b *builder) attempt(a *lifecycle.MeasuredAttempt) {
	b.common = append(b.common, stringAttr("runink.slice", a.Slice), intAttr("runink.attempt", int64(a.Epoch)), stringAttr("runink.node", a.Node))
	path, parent := fmt.Sprintf("slice/%s/%d", a.Slice, a.Epoch), rootPath
	if a.Publishes {
		parent = publicationPath
	}
	b.add(path, b.id(parent), span{"slice " + a.Slice, a.Queued, b.Ended, true, attributes{stringAttr("runink.exit", b.Outcome)}})
	// A phase that did not complete is shown as lasting until the node abandoned the attempt.
	b.children(path,
		span{name: "placement", start: a.Queued, end: a.Placed},
		span{name: "fetch", start: a.Fetching, end: cmp.Or(a.Fetched, a.Exited), carriesError: a.Fetched == 0},
		span{name: "launch", start: a.Fetched, end: cmp.Or(a.Started, a.Exited), carriesError: a.Started == 0},
		span{name: "process", start: a.Started, end: a.Exited, carriesError: true},
		span{name: "first row", start: a.Started, end: a.FirstRow},
		span{name: "store outputs", start: a.Exited, end: a.Stored},
	)
	for name, t := range mapsx.Sorted(a.Blocks) {
		b.children(path, span{"step " + name, t.Began, t.Ended, name == a.FailedBlock, attributes{
			intAttr("runink.rows.in", t.In), intAttr("runink.rows.out", t.Out), intAttr("runink.rows.rejected", t.Rejected),
		}})
	}
}

func (b *builder) children(parent string, spans ...span) {
	for _, s := range spans {
		b.add(parent+"/"+s.name, b.id(parent), s)
	}
}

// add appends a span, unless its start or its end was not measured.
func (b *builder) add(path string, parent []byte, s span) {
	if s.start <= 0 || s.end <= 0 {
		return
	}
	out := &tracepb.Span{
		TraceId: b.traceID, SpanId: b.id(path), ParentSpanId: parent, Flags: sampled, Name: s.name, Kind: tracepb.Span_SPAN_KIND_INTERNAL,
		// A span must not end before it starts. The measured end can be earlier if a clock was set back, or if a new
		// leader's clock is behind.
		StartTimeUnixNano: uint64(s.start), EndTimeUnixNano: uint64(max(s.start, s.end)),
		Attributes: slices.Concat(b.common, s.attributes),
	}
	if path == rootPath {
		out.Kind = tracepb.Span_SPAN_KIND_CONSUMER // the run outlives the caller's request
	}
	if s.carriesError && b.Error != "" {
		out.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: b.Error}
	}
	b.spans = append(b.spans, out)
}

func (b *builder) id(path string) []byte {
	sum := sha256.Sum256([]byte(b.RunID + "/" + path))
	return sum[:8]
}

type attributes = []*commonpb.KeyValue

func stringAttr(key, value string) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: value}}}
}

func intAttr(key string, value int64) *commonpb.KeyValue {
	return &commonpb.KeyValue{Key: key, Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: value}}}
}
