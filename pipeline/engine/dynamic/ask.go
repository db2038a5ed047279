package dynamic

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
)

// ask makes an @llm step.
func (b *tableBuilder) ask(blk *plan.Block, in, out *schema, from, to *engine.RowType[Row]) {
	l := blk.Step.LLM
	reads, answer := b.schemas[blk.Annotates.Reads], b.schemas[l.Answer]
	b.t.Steps[blk.Name] = &engine.Ask[Row, Row, Row, Row]{
		Env: b.env, Block: blk.Name, From: from, Reads: b.types[reads.Name], Answer: b.types[l.Answer], To: to,
		Check: engine.CheckerOf(answer.check),
		Project: func(row, read *Row) {
			*read = slices.Clone(reads.zero)
			reads.take(*read, in, *row)
		},
		Join: func(row, said *Row, confidence *float64, joined *Row) {
			*joined = slices.Clone(out.zero)
			out.take(*joined, in, *row)
			out.take(*joined, answer, *said)
			if at := out.find(l.Confidence); at >= 0 && confidence != nil {
				(*joined)[at] = Value{}
				(*joined)[at].setFloat(*confidence)
			}
		},
	}
}

// take copies the fields of equal name from a row of another schema.
func (s *schema) take(dst Row, from *schema, src Row) {
	for i := range from.fields {
		if at := s.find(from.fields[i].Name); at >= 0 {
			dst[at] = src[i]
		}
	}
}
