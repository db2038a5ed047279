package engine

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk"
)

// Annotating is the Stage of a Go step with @annotate. Each worker has a context of its own, which knows the row at hand.
type Annotating[In, Read, Out any] struct {
	Env     *Env
	Block   string
	From    *RowType[In]
	Reads   *RowType[Read]
	To      *RowType[Out]
	Project func(row *In, read *Read)
	Call    func(ctx *sdk.Context, row *In, out *Out) error
}

// In implements Step.
func (s *Annotating[In, Read, Out]) In() Type { return s.From }

// Out implements Step.
func (s *Annotating[In, Read, Out]) Out() Type { return s.To }

// Runner implements Stage.
func (s *Annotating[In, Read, Out]) Runner() Runner {
	b := s.Env.plan.Find(s.Block)
	r := &annotatingRunner[In, Read, Out]{Annotating: s, names: newRecordNames(s.Env, b), read: cellsOf(s.Reads, s.Project)}
	r.ctx = s.Env.Ctx.WithAnnotations(r.take)
	return r
}

type annotatingRunner[In, Read, Out any] struct {
	*Annotating[In, Read, Out]
	ctx   *sdk.Context
	names recordNames
	read  func(*In) (cells, error)

	in      *sdk.Batch[In]
	at      int // the row at hand
	remarks []remark
}

func (r *annotatingRunner[In, Read, Out]) annotated() []remark { return r.remarks }

// Run implements Runner. The annotations of a row that is rejected are taken back.
func (r *annotatingRunner[In, Read, Out]) Run(from, to Batch) (end error) {
	in, out := from.(*sdk.Batch[In]), to.(*sdk.Batch[Out])
	r.in, r.remarks = in, r.remarks[:0]
	defer caught(&in.Head, &r.at, &end)
	for i, origin := range in.Origins {
		r.at = i
		had := len(r.remarks)
		if err := r.Call(r.ctx, &in.Rows[i], out.Append(origin)); err != nil {
			out.DropLast()
			out.Rejects, r.remarks = append(out.Rejects, sdk.RejectOf(origin, err)), r.remarks[:had]
		}
	}
	return nil
}

func (r *annotatingRunner[In, Read, Out]) take(given sdk.Annotation) error {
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
	if given.Column != "" && !slices.ContainsFunc(slices.Concat(r.Env.plan.Schemas[r.From.Schema].Fields, r.Env.plan.Schemas[r.To.Schema].Fields),
		func(f plan.Field) bool { return f.Name == given.Column }) {
		return fmt.Errorf("an annotation names the column %q, which the step neither reads nor makes", given.Column)
	}
	row, err := r.read(&r.in.Rows[r.at])
	if err != nil {
		return err
	}
	r.remarks = append(r.remarks, r.names.about(a, row, r.in.Origins[r.at]))
	return nil
}
