package gostep

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/annotate"
	"github.com/runink/runink/sdk"
)

// annotations collects what a step with @annotate says in one worker. Its context knows the row at hand.
type annotations struct {
	ctx     *sdk.Context
	names   *annotate.Names
	at      *operator.Progress
	remarks []operator.Remark
}

func newAnnotations(s *operator.Setup, at *operator.Progress) *annotations {
	n := &annotations{ctx: s.Ctx, at: at}
	if s.Block.Annotates != nil {
		n.ctx, n.names = s.Ctx.WithAnnotations(n.take), annotate.NewNames(s)
	}
	return n
}

func (n *annotations) take(given sdk.Annotation) error {
	value, err := json.Marshal(given.Value)
	if err != nil {
		return fmt.Errorf("the value of an annotation: %w", err)
	}
	a := annotation.Annotation{
		Type: given.Type, Value: value, SourceModel: given.Model, Prompt: given.Prompt, Time: time.Now().UTC(),
		Ref: annotation.Ref{Kind: annotation.Kind(given.On), Column: given.Column},
	}
	if given.On == "" {
		a.Ref.Kind = annotation.OnRecord
	}
	if given.Confidence != nil {
		a.Confidence, a.ConfidenceOrigin = new(*given.Confidence), annotation.Stated
	}
	if given.Column != "" && plan.FieldIndex(n.names.In(0), given.Column) < 0 && plan.FieldIndex(n.names.Out(), given.Column) < 0 {
		return fmt.Errorf("an annotation names the column %q, which the step neither reads nor makes", given.Column)
	}
	row, err := n.names.Cells(n.at.Batch, n.at.Row)
	if err != nil {
		return err
	}
	n.remarks = append(n.remarks, n.names.About(a, row, n.at.Batch.Origin(n.at.Row)))
	return nil
}
