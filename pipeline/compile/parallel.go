package compile

import (
	"strconv"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// parseParallel parses the @parallel annotation of a source or step.
func (s *scenario) parseParallel(b *graph.Block) {
	for _, a := range b.AST.Mod("parallel") {
		v := a.Positional(0)
		switch {
		case v == nil: // already reported
		case isSQLStep(b): // A query passes the annotation on to its parts.
		case b.Kind != plan.KindSource && b.Kind != plan.KindStep:
			s.Diags.AddAt(lang.CodeMisplaced, a, "@parallel is not allowed on a @%s", b.Kind).WithHint("move it to the source or step that feeds this block")
		case b.URI == "-":
			s.Diags.AddAt(lang.CodeMisplaced, a, "standard input cannot be read in parallel").WithHint("remove @parallel")
		default:
			n, err := strconv.Atoi(v.Value.Text)
			if err != nil || n < 1 || n > plan.MaxCopies {
				s.Diags.AddAt(lang.CodePlacement, v.Value, "invalid slice count %q for a %s", v.Value.Text, b.Kind).
					WithHint("write a number from 1 to %d", plan.MaxCopies)
				return
			}
			if n = s.parseMaxCopies(b, a, n); n > 1 {
				b.Copies, b.ParallelAt = n, &graph.Span{Pos: a.Pos, Width: a.Width()}
			}
			b.Single = n == 1
			s.parseBroadcast(b, a.Arg("broadcast"))
		}
	}
}

// parseMaxCopies parses max= and returns the number of slices to put in the plan.
func (s *scenario) parseMaxCopies(b *graph.Block, a *lang.Annotation, minCopies int) int {
	arg := a.Arg("max")
	if arg == nil {
		return minCopies
	}
	maxCopies, err := strconv.Atoi(arg.Value.Text)
	switch {
	case err != nil || maxCopies <= minCopies || maxCopies > plan.MaxCopies:
		s.Diags.AddAt(lang.CodePlacement, arg.Value, "invalid maximum slice count %q for a step that starts with %d", arg.Value.Text, minCopies).
			WithHint("write a larger number, up to %d", plan.MaxCopies)
	case b.Kind != plan.KindStep:
		s.Diags.AddAtKey(lang.CodeMisplaced, arg, "max= is not allowed on a source").WithHint("move it to the step that is the bottleneck")
	case s.Stream != nil: // A batch pipeline has no lag to scale on.
		b.Scales = true
		mapsx.Set(&s.Stream.Scales, b.Name, plan.Scaling{Min: minCopies, Max: maxCopies})
		return maxCopies
	}
	return minCopies
}

func (s *scenario) parseBroadcast(b *graph.Block, a *lang.Arg) {
	switch {
	case a == nil:
	case b.AST.Head.Arg("with") == nil:
		s.Diags.AddAtKey(lang.CodeMisplaced, a, "broadcast= applies only to joins, and %q is not a join", b.Name).WithHint("remove broadcast=")
	case a.Value.Text != "true" && a.Value.Text != "false":
		s.badValue(a.Value, "broadcast must be true or false, not %q", a.Value.Text).WithHint("write broadcast=true if the right side is small")
	default:
		b.Broadcast = a.Value.Text == "true"
	}
}

// parseSpreadKey parses the key= argument of @parallel. It must run after the block's columns are known.
func (s *scenario) parseSpreadKey(b *graph.Block) {
	for _, parallel := range b.AST.Mod("parallel") {
		switch a := parallel.Arg("key"); {
		case a == nil, b.Kind == plan.KindStep && (b.Step == nil || b.InSchema == nil):
		case b.Step == nil || b.IsKeyed() || b.Step.IsBlocking() || b.Step.Timed != nil:
			s.Diags.AddAtKey(lang.CodeMisplaced, a, "%s %q already determines how its rows are partitioned", b.Kind, b.Name).
				WithHint("remove key= from @parallel; it applies only to row-by-row steps and to joins with broadcast=true")
		case len(a.Value.Elems()) == 0:
			s.badValue(a.Value, "key= requires at least one column").WithHint("write key=[id], or omit key=")
		default:
			b.Step.SpreadBy = s.parseColumnList(b, b.InSchema, a.Value)
		}
	}
}
