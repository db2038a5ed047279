package compile

import (
	"slices"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator/recursive"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/pipeline/vector"
)

// addRecursion compiles the start or the end of a recursive query; see package recursive.
func (x *expansion) addRecursion(b *graph.Block, r *sql.Recursion) {
	s := x.s
	in, start := s.ByName[r.From].Output, s.ByName[r.Start]
	if b == start {
		s.connectBoundary(b, recursive.Step(&recursive.Start, r.Start), in, workingFields(in.Schema))
		b.Step.Key, b.Step.N = r.Key, r.Limit
		return
	}
	for i, f := range in.Schema.Fields {
		if first := start.OutSchema.Fields[i]; !areStoredAlike(first.Type, f.Type) {
			s.Diags.Add(lang.CodeSQL, b.Pos, 1, "column %d of the recursive query is %s at first and %s later", i+1, first.Type, f.Type).
				WithHint("cast it to the same type on both sides of UNION")
			return
		}
	}
	s.connectBoundary(b, recursive.Step(&recursive.End, r.Start), in, plainFields(start.OutSchema))
	b.Loop = s.loopBetween(start, b)
	x.repeatInputs(b)
	traceIterations(start, b)
	s.markLoopPII(start, b)
}

// workingFields returns fields that can hold the values of any iteration, given those of the first rows.
func workingFields(first *graph.Schema) []plan.Field {
	fields := plainFields(first)
	for i := range fields {
		f := &fields[i]
		f.Nullable = true
		if _, isList := plan.Element(f.Type); isList || f.Type == "json" {
			f.NullElements = true
		}
		if slices.Contains([]string{"int8", "int16", "int32", "uint8", "uint16", "uint32"}, f.Type) {
			f.Type = "int64"
		}
	}
	return fields
}

func areStoredAlike(a, b string) bool {
	scaleA, _ := plan.Scale(a)
	scaleB, _ := plan.Scale(b)
	return scaleA == scaleB && vector.TypeOf(a).Kind == vector.TypeOf(b).Kind
}

// connectBoundary makes b a step that passes on the columns of in.
func (s *scenario) connectBoundary(b *graph.Block, step *plan.Step, in *graph.Stream, fields []plan.Field) {
	b.Step = step
	b.AST.Head.Args[0].Value.Text = string(step.Kind)
	b.Inputs, b.InSchema = []*graph.Stream{in}, in.Schema
	in.Readers = append(in.Readers, b)
	b.OutSchema = s.registerSchema(&graph.Schema{Name: b.Name, Fields: fields})
	b.Output = &graph.Stream{Block: b, Schema: b.OutSchema}
	for _, f := range fields {
		setLineage(b, f.Name, []string{f.Name})
	}
}

// loopBetween returns the blocks before end whose rows depend on start, in order. If that includes the end of another
// loop, it includes all of that loop.
func (s *scenario) loopBetween(start, end *graph.Block) []*graph.Block {
	inside := map[*graph.Block]bool{start: true}
	for _, b := range s.Blocks[:slices.Index(s.Blocks, end)] {
		if !slices.ContainsFunc(b.Upstream(), func(in *graph.Stream) bool { return inside[in.Block] }) {
			continue
		}
		inside[b] = true
		for _, inner := range b.Loop {
			inside[inner] = true
		}
	}
	return slicesx.Filter(s.Blocks, func(b *graph.Block) bool { return inside[b] })
}

// repeatInputs inserts a step wherever a loop needs the rows of another stream in each iteration. A join keeps its right
// side by itself, unless it must find the unmatched rows of that side again.
func (x *expansion) repeatInputs(end *graph.Block) {
	for _, b := range slices.Clone(end.Loop) {
		if b.Name == end.Step.With {
			continue
		}
		for i, in := range b.Inputs {
			b.Inputs[i] = x.repeated(in, b, end)
		}
		if b.Right != nil && keepsRightRows(b) {
			b.Right = x.repeated(b.Right, b, end)
			b.Step.With = b.Right.Block.Name
		}
	}
}

func (x *expansion) repeated(in *graph.Stream, reader, end *graph.Block) *graph.Stream {
	if slices.Contains(end.Loop, in.Block) {
		return in
	}
	s := x.s
	b := x.insert(plan.KindStep, end.Name+"_input"+strconv.Itoa(len(end.Loop)), stepHead("", reader.Pos))
	s.Blocks = slices.DeleteFunc(s.Blocks, func(other *graph.Block) bool { return other == b })
	s.Blocks = slices.Insert(s.Blocks, slices.Index(s.Blocks, reader), b)
	in.Readers = slices.DeleteFunc(in.Readers, func(other *graph.Block) bool { return other == reader })
	s.connectBoundary(b, recursive.Step(&recursive.Input, end.Step.With), in, plainFields(in.Schema))
	b.Output.Readers = []*graph.Block{reader}
	b.Estimate = in.Block.Estimate
	end.Loop = append(end.Loop, b)
	return b.Output
}

// traceIterations completes the lineage of a loop's result. A value can move to another column in each iteration, so a
// result comes from the first and the later values of every column of the working table that can reach it.
func traceIterations(start, end *graph.Block) {
	inside := map[string]*graph.Block{}
	for _, b := range end.Loop {
		inside[b.Name] = b
	}
	for _, name := range end.OutSchema.Names() {
		var (
			origins []graph.Ref
			visit   func(graph.Ref)
		)
		seen := map[graph.Ref]bool{}
		visit = func(r graph.Ref) {
			if seen[r] || inside[r.Block] == nil {
				return
			}
			seen[r] = true
			if r.Block == start.Name {
				later := graph.Ref{Block: end.Inputs[0].Block.Name, Field: r.Field}
				origins = append(origins, r, later)
				visit(later)
			}
			for _, from := range inside[r.Block].FromFields[r.Field] {
				visit(from)
			}
		}
		visit(graph.Ref{Block: start.Name, Field: name})
		end.FromFields[name] = origins
	}
}

// markLoopPII marks the result of a loop, and the columns inside it that hold personal data only in later iterations. It
// changes the schemas in place, which only the blocks of the loop use.
func (s *scenario) markLoopPII(start, end *graph.Block) {
	mark := func(b *graph.Block, lineage map[string][]graph.Ref) {
		for i, f := range b.OutSchema.Fields {
			for _, r := range lineage[f.Name] {
				if !b.Step.IsCount(f.Name) {
					inheritPII(&b.OutSchema.Fields[i], []*plan.Field{s.ByName[r.Block].OutSchema.Field(r.Field)})
				}
			}
		}
	}
	mark(end, end.FromFields)
	mark(start, end.FromFields)
	for _, b := range end.Loop {
		if b.OutSchema.Name == b.Name {
			mark(b, b.FromFields)
		}
	}
}
