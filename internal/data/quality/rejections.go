package quality

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Rejections holds the totals of one block in a batch run.
type Rejections struct {
	In, Out int64
	ByKind  map[string]int64
	Why     string // the most frequent reason
}

// CheckRejections fails a run that would replace earlier rows only because it has rejected all of its own. A run with other
// rows for any sink passes, and so does one whose filters have left none. hasRows reports whether a sink has anything to lose.
//
// Errors: Invalid.
func CheckRejections(p *plan.Plan, totals map[string]Rejections, hasRows func(sink *plan.Block) bool) error {
	inputs := map[string][]*plan.Edge{}
	for i := range p.Edges {
		if e := &p.Edges[i]; e.Input == 0 {
			inputs[e.To] = append(inputs[e.To], e)
		}
	}
	starvedBy := map[string]*plan.Block{}
	var endangered *plan.Block
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if starvedBy[b.Name] = starvedInput(inputs[b.Name], totals, starvedBy); rejectsAll(b, totals[b.Name]) {
			starvedBy[b.Name] = b
		}
		switch {
		case b.Kind != plan.KindSink:
		case starvedBy[b.Name] == nil && totals[b.Name].Out > 0:
			return nil
		case starvedBy[b.Name] != nil && b.Replaces() && hasRows(b):
			endangered = b
		}
	}
	if endangered == nil {
		return nil
	}
	cause := starvedBy[endangered.Name]
	return errs.E(errs.Invalid, "", "%s %s has rejected all its rows, most because: %s", cause.Kind, cause.Name, totals[cause.Name].Why).At(formatPos(cause.Pos)).
		WithHint("sink %s keeps its earlier rows; correct the rows or the pipeline, or give %s on_error=skip to accept an empty result", endangered.Name, cause.Name)
}

func rejectsAll(b *plan.Block, total Rejections) bool {
	var rejected int64
	for _, rows := range total.ByKind {
		rejected += rows
	}
	isJoin := b.Step != nil && b.Step.Kind == plan.StepJoin // Its input includes the right side.
	return b.OnError == "dlq" && total.Out == 0 && rejected > 0 && (rejected >= total.In || isJoin)
}

// starvedInput returns the block whose rejections have left a block without any of its own rows, or nil. An aggregate may emit a
// row even then.
func starvedInput(inputs []*plan.Edge, totals map[string]Rejections, starvedBy map[string]*plan.Block) (cause *plan.Block) {
	for _, e := range inputs {
		switch {
		case e.Port != "":
			return nil
		case starvedBy[e.From] != nil:
			cause = starvedBy[e.From]
		case totals[e.From].Out > 0:
			return nil
		}
	}
	return cause
}
