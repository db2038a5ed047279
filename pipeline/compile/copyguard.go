package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// guardCopies has a rejected change end the run if it was on its way to a copy of a table, which would stay wrong otherwise. A
// block that says itself what becomes of its rejected rows keeps that, with a warning.
func (s *scenario) guardCopies() {
	guarded := map[*block]bool{}
	var guard func(b, sink *block)
	guard = func(b, sink *block) {
		if guarded[b] || len(changeSources(b, false)) == 0 || b.isPort() && b.inputs[0].port == "rejected" {
			return
		}
		guarded[b] = true
		s.guardBlock(b, sink)
		for _, in := range b.inputs {
			guard(in.block, sink)
		}
	}
	for _, b := range s.blocks {
		if b.operationColumn() != "" {
			guard(b, b)
		}
	}
}

func (s *scenario) guardBlock(b, sink *block) {
	rejects := b.refuses || slices.ContainsFunc(b.fails, func(f failure) bool { return f.port == "rejected" })
	switch {
	case !rejects || b.OnError == "fail":
	case b.Step != nil && b.Step.Kind == plan.StepFilter: // A row that it cannot judge is one that it does not keep.
	case s.routesRejected(b) || b.divertsRows():
		s.wrong(b, "if %s %q rejects a change, the copy %q lacks the row or keeps its old version", b.Kind, b.Name, sink.Name).Warn().
			WithHint("write on_error=fail to end the run instead")
	default:
		b.OnError, s.guardsCopy = "fail", true
	}
}

// routesRejected reports whether the pipeline has a rule for the rejected rows of this block in particular.
func (s *scenario) routesRejected(b *block) bool {
	return b.OnError != "" || b.MaxRejected != "" || s.readsPort(b, "rejected") != nil || slices.ContainsFunc(s.blocks, func(d *block) bool {
		from := d.ast.Head.Arg("from")
		return d.Kind == plan.KindDLQ && (d.serves == b || from != nil && slices.ContainsFunc(from.Value.Strings(), func(text string) bool {
			name, _, _ := strings.Cut(text, ".")
			return name == b.Name
		}))
	})
}

// divertsRows reports whether good rows share the exit of a block's rejected ones: rows without a partner, late rows, and
// those that the condition of a reader cannot judge. on_error=fail would end the run for them too.
func (b *block) divertsRows() bool {
	return slices.ContainsFunc(b.fails, func(f failure) bool { return f.port != "rejected" }) || b.conditionsFail
}
