// Package viewerfilter decides what a viewer sees. Every response to a caller with the viewer role passes through it.
//
// fields.txt declares each field public, or derived from data. A derived field belongs to a subject, such as a run or a
// table. The filter treats the field if the subject has personal data according to the current marks. If that cannot be
// determined, because the run or its bundle is gone, the subject counts as personal.
//
// The filter does not decide who may call a method, and it does not mask files: packages blobs and queries do that.
package viewerfilter

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// bundleTimeout limits how long one response waits for bundles, whose control nodes may be unavailable.
const bundleTimeout = 10 * time.Second

// Filter is safe for concurrent use.
type Filter struct {
	host   *service.Host
	runs   *runs.Manager
	fields declarations
}

// New returns the filter of a replica.
func New(h *service.Host, m *runs.Manager) (*Filter, error) {
	fields, err := parseDeclarations(declarationsText)
	return &Filter{h, m, fields}, err
}

// Call filters the responses to one request. A nil Call changes nothing.
type Call struct {
	*Filter
	caller  service.Caller
	request proto.Message
	// The digest that the request had, and the one that its handler sees.
	givenDigest, realDigest string
}

// Begin returns nil unless the caller in ctx is a viewer in one of its herds. It replaces an opaque digest in req.
func (f *Filter) Begin(ctx context.Context, req proto.Message) (*Call, error) {
	c := &Call{Filter: f, caller: service.CallerOf(ctx), request: req}
	if !c.isViewerOf("") {
		return nil, nil
	}
	return c, c.resolveDigest(ctx)
}

// isViewerOf reports whether the caller has only the viewer role in a herd. An empty name means any herd.
func (c *Call) isViewerOf(herd string) bool {
	if c.caller.User == nil {
		return c.caller.Role == service.Viewer
	}
	if herd != "" {
		return !c.caller.CanReadPersonalData(herd)
	}
	return slices.ContainsFunc(c.caller.Herds(), func(herd string) bool { return !c.caller.CanReadPersonalData(herd) })
}

// Error removes the real digest from the error of a handler.
func (c *Call) Error(err error) error {
	if c == nil || c.givenDigest == c.realDigest {
		return err
	}
	return service.HideDigestIn(err, c.realDigest, c.givenDigest)
}

// Response returns what the caller may see of a response. It does not modify resp, which may be shared.
//
// Errors: Denied if the response has no harmless form.
func (c *Call) Response(ctx context.Context, resp any) (any, error) {
	if c == nil {
		return resp, nil
	}
	m, ok := resp.(proto.Message)
	if !ok {
		return nil, errs.E(errs.Internal, "filter response", "the response is not a protobuf message")
	}
	if c.fields.isPublic(m.ProtoReflect().Descriptor()) {
		return resp, nil
	}
	v, err := c.host.Barn.View(ctx, barn.Stale) // It is at least as recent as the handler's.
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, bundleTimeout)
	defer cancel()
	p := &pass{Call: c, ctx: ctx, view: v, subjects: map[subjectKey]*subject{}}
	m = proto.Clone(m)
	if err := p.filter(m.ProtoReflect(), subjectOfRequest(c.request)); err != nil {
		return nil, err
	}
	return m, nil
}

// pass filters one response.
type pass struct {
	*Call
	ctx      context.Context
	view     barn.View
	subjects map[subjectKey]*subject
}

// filter treats the fields of a message, and of the messages within it. outer is the subject of the enclosing message.
func (p *pass) filter(m protoreflect.Message, outer subjectKey) error {
	if p.fields.isPublic(m.Descriptor()) {
		return nil
	}
	key, fields := subjectOfMessage(m.Interface(), outer), m.Descriptor().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); m.Has(f) {
			if err := p.filterField(field{m, f}, key); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *pass) filterField(f field, key subjectKey) error {
	treat, isDeclared := p.fields.treatments[f.FullName()]
	if !isDeclared {
		f.clear()
		return nil
	}
	for _, inner := range f.messages() {
		if err := p.filter(inner, key); err != nil {
			return err
		}
	}
	if treat == nil {
		return nil
	}
	return treat(p, f, key)
}
