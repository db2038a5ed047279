package connect

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

var _ streaming.GroupTarget = (*target)(nil)

// target is the connector for a sink of a streaming run, or for a group of sinks. Its process is reused until the URI
// changes, a delivery fails, or a delivery is in a file that the process has not inherited.
type target struct {
	o      *Connectors
	b      *plan.Block
	uri    string
	files  []*os.File // one for each sink that has had a delivery
	client *Client
}

// Target implements local.Connectors.
func (o *Connectors) Target(b *plan.Block) streaming.Target { return &target{o: o, b: b} }

// Deliver implements streaming.Target.
func (t *target) Deliver(ctx context.Context, d *streaming.Delivery) ([]connector.Refused, error) {
	if t.client == nil || t.uri != d.URI {
		if err := t.restart(t.b, d.URI, d.File); err != nil {
			return nil, err
		}
	}
	return t.publish(ctx, publishRequest(t.b, d))
}

// DeliverGroup implements streaming.GroupTarget.
func (t *target) DeliverGroup(ctx context.Context, group []*streaming.Delivery) (_ [][]connector.Refused, err error) {
	request, needed := wire.Request{Op: wire.OpPublishGroup}, slices.Clip(t.files)
	for _, d := range group {
		if !slices.Contains(needed, d.File) {
			needed = append(needed, d.File)
		}
		member := publishRequest(d.Sink, d)
		member.Parts[0].FD = firstFD + slices.Index(needed, d.File)
		if member.Endpoint, err = json.Marshal(t.o.endpoint(d.Sink, d.URI)); err != nil {
			return nil, err
		}
		request.Members = append(request.Members, member)
	}
	if t.client == nil || len(needed) > len(t.files) {
		if err := t.restart(group[0].Sink, group[0].URI, needed...); err != nil {
			return nil, err
		}
	}
	all, err := t.publish(ctx, request)
	refused := make([][]connector.Refused, len(group))
	for _, r := range all {
		member := r.Part // Each member has one part.
		if member < 0 || member >= len(group) {
			return nil, errs.E(errs.Internal, "call connector", "it rejected a row of part %d, but there are %d parts", member, len(group))
		}
		r.Part = 0
		refused[member] = append(refused[member], r)
	}
	return refused, err
}

func publishRequest(b *plan.Block, d *streaming.Delivery) wire.Request {
	replaces := d.Replaces && !b.Flow.MergesReread // The sink may have been edited after it refused the replacement.
	return wire.Request{
		Publication: d.ID, Series: d.Series, Number: d.Number, Follows: d.Offset > 0, AtLeastOnce: d.AtLeastOnce, Replaces: replaces,
		Parts: partsOf(b, []files.PartFile{d.PartFile}), Refusals: !strict(b),
	}
}

func (t *target) restart(b *plan.Block, uri string, inherited ...*os.File) (err error) {
	if err := t.Close(); err != nil {
		return err
	}
	t.uri, t.files = uri, inherited
	t.client, err = t.o.newClient(b, uri, inherited...)
	return err
}

func (t *target) publish(ctx context.Context, request wire.Request) (refused []connector.Refused, err error) {
	p, err := t.client.publish(ctx, request)
	if err == nil {
		refused, err = p.wait()
	}
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return refused, nil
}

// Close implements streaming.Target.
func (t *target) Close() error {
	c := t.client
	t.client = nil
	if c == nil {
		return nil
	}
	return c.Close()
}
