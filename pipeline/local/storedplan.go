package local

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
)

// ReadPlan returns the plan that wrote a checkpoint of a --state directory, or nil if none is stored.
//
// Errors: Corrupt.
func ReadPlan(ctx context.Context, dir string, s *checkpoint.Stream) (*plan.Plan, error) {
	if s.Plan.Digest == "" {
		return nil, nil
	}
	p, err := (&stateDir{path: dir}).readPlan(ctx, s.Plan)
	if err != nil {
		return nil, errs.E(errs.Corrupt, "read the checkpoint's plan", "%v", err).
			WithHint("the checkpoint has not been modified; restore %s from a backup, or start from scratch with --reread", dir)
	}
	p.Index()
	return p, nil
}

func (d *stateDir) readPlan(ctx context.Context, b checkpoint.Blob) (*plan.Plan, error) {
	f, err := d.Open(ctx, b)
	if err != nil {
		return nil, err
	}
	p := &plan.Plan{}
	err = json.NewDecoder(io.NewSectionReader(f, 0, b.Size)).Decode(p)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	return p, p.Validate()
}

// storePlan makes s reference the plan of this run. It is called for each checkpoint and not at the start, so that a run that
// commits nothing leaves the earlier plan with its state.
func (d *stateDir) storePlan(ctx context.Context, s *checkpoint.Stream, p *plan.Plan) error {
	if d.temporary || d.hasCreated(s.Plan) {
		return nil
	}
	const op = "write the checkpoint's plan"
	text, err := json.Marshal(p)
	if err != nil {
		return errs.Wrap(op, err)
	}
	f, err := d.Create(ctx)
	if err != nil {
		return err
	}
	sum, prefix := d.NewDigest()
	if _, err := io.MultiWriter(f, sum).Write(text); err != nil {
		return files.WrapError(op, errors.Join(err, f.Close()))
	}
	b := checkpoint.Blob{Digest: prefix + hex.EncodeToString(sum.Sum(nil)), Size: int64(len(text))}
	if err := errors.Join(d.Put(ctx, f, b), f.Close()); err != nil {
		return err
	}
	s.Plan = b
	return nil
}
