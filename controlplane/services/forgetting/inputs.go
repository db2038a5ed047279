package forgetting

import (
	"context"
	"slices"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// An uploaded input is not rewritten: it may have any format, malformed rows, and columns that no plan describes. A finished
// run needs it only to be run again, so it is deleted unless it is text without the subject.

// searchBlob searches a blob as text. A blob that is lost is unreadable.
func (w *sweep) searchBlob(ctx context.Context, digest string) (verdict, error) {
	if found, ok := w.verdicts[digest]; ok {
		return found, nil
	}
	content, _, err := w.h.Blobs.Read(ctx, digest, 0, false)
	found := unreadable
	if err == nil {
		defer content.Close()
		found, err = searchText(content, w.values)
	}
	if err != nil && !errs.IsAny(err, errs.NotFound, errs.Corrupt) {
		return unreadable, err
	}
	w.verdicts[digest] = found
	return found, nil
}

func (w *sweep) searchInput(ctx context.Context, p *plan.Plan, block, digest string) (verdict, error) {
	if b := p.Find(block); b != nil && b.Format == "fixed" { // Its values are not separate words.
		return unreadable, nil
	}
	return w.searchBlob(ctx, digest)
}

func (w *sweep) eraseInputs(ctx context.Context, r *storedRun) error {
	for _, in := range r.Inputs {
		if !artifacts.IsReferencedBy(r.view, in.Digest, r.ID) || isOutput(&r.state, in.Digest) {
			continue
		}
		p, err := w.runs.MarkedPlan(ctx, r.view, &r.Spec)
		if err != nil {
			return err
		}
		if !r.state.Final() {
			err = w.reportInput(ctx, p, r.ID, in, "stop the run, and repeat the command")
		} else if found, searchErr := w.searchInput(ctx, p, in.Block, in.Digest); searchErr != nil || found == absent {
			err = searchErr
		} else {
			err = w.change(ctx, cmdStripRun, stripping{Run: r.ID, Input: in.Digest}, r.ID, "input "+in.Block, "deleted")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isOutput reports whether a blob is a part of an output. Such a blob has been searched by its columns.
func isOutput(st *model.State, digest string) bool {
	return slices.ContainsFunc(st.Outputs, func(o model.Output) bool { return st.HasOutput(o.Block, digest) })
}

// reportInput reports an input that is still needed, if it has a searched column and may have the subject.
func (w *sweep) reportInput(ctx context.Context, p *plan.Plan, run string, in model.Input, nextStep string) error {
	block := p.Find(in.Block)
	if block == nil {
		return nil
	}
	if schema, _ := p.SchemaOf(block); !w.searchesSchema(schema) {
		return nil
	}
	found, err := w.searchInput(ctx, p, in.Block, in.Digest)
	if err != nil {
		return err
	}
	if found == unreadable { // The engine can search the formats that sinks write.
		n, _, err := w.copyBlob(ctx, in.Digest, w.sinkFilter(ctx, rewrite.NewRequest(p, block, in.URI)), true)
		if err != nil {
			return w.reportFailure(ctx, run, errs.Wrap("input "+in.Block+" cannot be searched", err), nextStep)
		}
		if n.Dropped == 0 {
			return nil
		}
	} else if found == absent {
		return nil
	}
	return w.reportRemaining(run, "input "+in.Block, "the uploaded file has the value; "+nextStep)
}
