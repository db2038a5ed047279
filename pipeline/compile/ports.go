package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// When a step or sink reads a port, the compiler inserts a pass-through step named X.rejected, X.unmatched or
// X.late. That step's output is an ordinary stream, so conditions, lineage, PII marks and placement need no special
// handling for ports.

// portStream returns the stream for a port of the block owner, and inserts the pass-through step on first use. v is
// the reader's reference to the port.
func (s *scenario) portStream(owner *graph.Block, port string, reader *graph.Block, v lang.Value) *graph.Stream {
	name := owner.Name + "." + port
	if b := s.ByName[name]; b != nil {
		return b.Output
	}
	if port == "unmatched" && !owner.HasPort(port) {
		if owner.IsIncremental() {
			s.Diags.AddAtText(lang.CodeStream, v, "step %q has no unmatched rows, because a match may still arrive", owner.Name).WithHint("add a join with kind=anti")
		} else if owner.OutSchema != nil { // otherwise an error was already reported for the block
			s.Diags.AddAtText(lang.CodeStream, v, "%s %q is not an inner join, so it has no unmatched rows", owner.Kind, owner.Name).
				WithHint("refer to a join without kind=, or read %q directly", owner.Name)
		}
		return nil
	}
	if port == "late" && !owner.HasPort(port) {
		if owner.OutSchema != nil {
			s.Diags.AddAtText(lang.CodeStream, v, "%s %q has no port named late", owner.Kind, owner.Name).
				WithHint("refer to an aggregate, top or distinct step with @window(time=…); a join sends its late rows to %q", owner.Name+".rejected")
		}
		return nil
	}
	head := &lang.Annotation{Name: "step", Pos: owner.Pos, Args: []lang.Arg{{Value: lang.Value{Text: string(plan.StepUnion)}}}}
	b := &graph.Block{AST: &lang.Block{Head: head}, Index: owner.Index, PortAt: v, FromFields: map[string][]graph.Ref{}}
	b.Name, b.Kind, b.Pos, b.Step, b.Requires = name, plan.KindStep, owner.Pos, &plan.Step{Kind: plan.StepUnion}, owner.Requires
	if !owner.Affinity.SpreadNode { // do not inherit spread, which could require an extra node for this step
		b.Affinity = owner.Affinity
	}
	if owner.OnError != "dlq" { // this step rejects a row only if a reader's condition cannot be evaluated
		b.OnError = owner.OnError
	}
	if port == "rejected" {
		initRejectedPort(b, owner)
	} else {
		initUnmatchedPort(b, owner)
	}
	b.OutSchema, b.Inputs, b.Output = b.InSchema, []*graph.Stream{{Block: owner, Port: port, Schema: b.InSchema}}, &graph.Stream{Block: b, Schema: b.InSchema}
	inheritFlow(b)
	if port == "late" {
		b.Prose = "the rows that arrived too late for " + owner.Name
	}
	// Clone the list, because the caller is still iterating over the original.
	s.Blocks = slices.Insert(slices.Clone(s.Blocks), slices.Index(s.Blocks, reader), b)
	s.ByName[name] = b
	return b.Output
}

// queryPortStream is portStream for a SQL step, whose rejected port unites those of all its parts.
func (s *scenario) queryPortStream(query *graph.Block, port string, reader *graph.Block, v lang.Value) *graph.Stream {
	if port != "rejected" {
		s.Diags.AddAtText(lang.CodeStream, v, "a SQL step has no port named %s", port).WithHint("use NOT EXISTS to find unmatched rows, and a @dlq to keep late rows")
		return nil
	}
	if existing := s.PortStep(query, port); existing != nil {
		return existing.Output
	}
	b := s.portStream(query, port, reader, v).Block
	for _, part := range s.Blocks {
		if part.Query != query || part == query || !part.HasPort(port) {
			continue
		}
		own := &graph.Block{FromFields: map[string][]graph.Ref{}}
		initRejectedPort(own, part)
		for name, from := range own.FromFields {
			b.FromFields[name] = slices.Concat(b.FromFields[name], from)
		}
		b.Inputs = append(b.Inputs, &graph.Stream{Block: part, Port: port, Schema: b.InSchema})
	}
	return b.Output
}

// initRejectedPort sets the schema of a rejected port's step to the dead-letter columns. The columns that contain
// the original row are derived from every input column of the owner.
func initRejectedPort(b *graph.Block, owner *graph.Block) {
	b.Prose = "the rows that " + owner.Name + " rejected"
	b.InSchema = (&graph.Schema{Name: b.Name + ".rows", Fields: plan.RejectedFields()}).WithDigest()
	inputs := owner.Upstream()
	if owner.Kind == plan.KindSource && owner.OutSchema != nil {
		inputs = []*graph.Stream{owner.Output}
	}
	var inputColumns []graph.Ref
	for _, st := range inputs {
		for _, name := range st.Schema.Names() {
			inputColumns = append(inputColumns, graph.Ref{Block: st.Block.Name, Field: name})
		}
	}
	for _, f := range b.InSchema.Fields {
		b.FromFields[f.Name] = nil
		if isPII(f) {
			b.FromFields[f.Name] = inputColumns
		}
	}
}

// initUnmatchedPort sets the schema of an unmatched or late port's step to the columns of the owning block's first
// input.
func initUnmatchedPort(b *graph.Block, join *graph.Block) {
	b.Prose = "the rows of " + join.Name + " that have no match"
	if join.InSchema == nil {
		return
	}
	b.InSchema = withInheritedPII(join.InSchema, join.InSchema.Name+"@"+b.Name, func(field string) (from []*plan.Field) {
		for _, st := range join.Inputs {
			if st.Schema != nil {
				from, b.FromFields[field] = append(from, st.Schema.Field(field)), append(b.FromFields[field], graph.Ref{Block: st.Block.Name, Field: field})
			}
		}
		return from
	})
}
