package engine

import (
	"context"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/planner"
)

// If a plan has several slices, each task belongs to one of them. It has the same stages as the slice has in an
// undivided run, so rows keep their order. An edge between two slices is a ChannelEdge.

// runWhole runs a TaskWhole.
func (t *taskRun) runWhole(ctx context.Context) error {
	for _, b := range t.g.blocks {
		if err := t.Run.open(b, t.budget); err != nil {
			return t.blockError(b, err)
		}
	}
	exits := t.g.exits
	t.g.exits = nil
	for _, s := range exits { // Each adds one exit, so they keep their numbers.
		var err error
		switch {
		case s.block != nil:
			err = t.captureOutput(ctx, s.block)
		case s.edge.to == nil:
			err = t.capture(ctx, s.edge)
		default:
			var x exit
			x, err = t.makeEdgeExit(s.edge)
			t.addExit(s.edge.from, x)
		}
		if err != nil {
			return err
		}
	}
	_, err := t.Run.Run(ctx)
	return err
}

// inputOf returns the input of a source, and creates it on first use. The input of another slice's source only
// describes the origins of rows, and reads the original records of those that are rejected.
func (t *taskRun) inputOf(name string) (*files.Input, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.g.byName[name]
	if b == nil {
		b = t.foreign[name]
	}
	if b != nil && b.input != nil {
		return b.input, nil
	}
	planned := t.g.Plan.Find(name)
	if planned == nil || t.job.Inputs[name] == nil {
		return nil, errMissingIO("input", name)
	}
	if b == nil {
		fields := t.g.Plan.Schemas[planned.Out].Fields
		b = &block{Block: &planner.Block{Block: planned, Fields: fields, Use: operator.AllColumns(fields)}, isForeign: true}
		mapsx.Set(&t.foreign, name, b)
	}
	err := t.openSource(b)
	return b.input, err
}

func (t *taskRun) closeForeign() (err error) {
	for _, b := range t.foreign {
		if b.input != nil {
			err = errs.Join(err, b.input.Close())
		}
	}
	return err
}

// Edges returns the channels of the slice's edges from and to other slices.
func (d *Division) Edges() (incoming, outgoing []Channel) {
	for _, e := range d.run.g.edges {
		if e.from == nil {
			incoming = append(incoming, ChannelEdge.Of(e.ID))
		} else if e.to == nil {
			outgoing = append(outgoing, ChannelEdge.Of(e.ID))
		}
	}
	return incoming, outgoing
}

// outputs returns the channels of the slice's sinks and dlqs.
func (d *Division) outputs() (channels []Channel) {
	for _, b := range d.run.g.blocks {
		if b.Kind.Output() {
			channels = append(channels, outputChannels(b)...)
		}
	}
	return channels
}
