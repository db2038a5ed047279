package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// A port that steps or sinks read becomes a step that passes its rows on, named X.rejected, X.unmatched or X.late. Its output is a
// stream like any other, so conditions, lineage, pii marks and placement need no rule about ports.

// port returns the stream of a port of a block, for a reader below. v is where the reader names it.
func (s *scenario) port(of *block, port string, reader *block, v lang.Value) *stream {
	name := of.Name + "." + port
	if b := s.byName[name]; b != nil {
		return b.stream
	}
	if port == "unmatched" && !slices.ContainsFunc(of.fails, func(f failure) bool { return f.port == port }) {
		if of.out != nil { // otherwise its mistake was reported
			s.diags.Add(lang.CodeStream, v.At(0), len(v.Text), "%s %q is no inner join, so it has no unmatched rows", of.Kind, of.Name).
				WithHint("name a join without kind=, or read %q itself", of.Name)
		}
		return nil
	}
	if port == "late" && !slices.ContainsFunc(of.fails, func(f failure) bool { return f.port == port }) {
		if of.out != nil {
			s.diags.Add(lang.CodeStream, v.At(0), len(v.Text), "%s %q has no port late", of.Kind, of.Name).
				WithHint("name an aggregate, top or distinct with @window(time=…); the late rows of a join are in %q", of.Name+".rejected")
		}
		return nil
	}
	head := &lang.Annotation{Name: "step", Pos: of.Pos, Args: []lang.Arg{{Value: lang.Value{Text: string(plan.StepUnion)}}}}
	b := &block{ast: &lang.Block{Head: head}, index: of.index, portAt: v, fromFields: map[string][]ref{}}
	b.Name, b.Kind, b.Pos, b.Step, b.Requires = name, plan.KindStep, of.Pos, &plan.Step{Kind: plan.StepUnion}, of.Requires
	if !of.Affinity.SpreadNode { // or it might need a node of its own
		b.Affinity = of.Affinity
	}
	if of.OnError != "dlq" { // for the conditions of its readers
		b.OnError = of.OnError
	}
	if port == "rejected" {
		b.rejectedOf(of)
	} else {
		b.unmatchedOf(of)
	}
	b.out, b.inputs, b.stream = b.in, []*stream{{block: of, port: port, schema: b.in}}, &stream{block: b, schema: b.in}
	if b.flow(); port == "late" {
		b.Prose = "the rows that came too late for " + of.Name
	}
	// The caller goes through the blocks as they were.
	s.blocks = slices.Insert(slices.Clone(s.blocks), slices.Index(s.blocks, reader), b)
	s.byName[name], s.third = b, true
	return b.stream
}

// rejectedOf gives the step of a port the columns of a dead letter. Those that quote the row are made of all that was read.
func (b *block) rejectedOf(of *block) {
	b.Prose = "the rows that " + of.Name + " has rejected"
	b.in = (&schema{Schema: plan.Schema{Name: b.Name + ".rows", Fields: plan.RejectedFields()}}).seal()
	read := of.upstream()
	if of.Kind == plan.KindSource && of.out != nil {
		read = []*stream{of.stream}
	}
	var all []ref
	for _, st := range read {
		for _, name := range st.schema.names() {
			all = append(all, ref{st.block.Name, name})
		}
	}
	for _, f := range b.in.Fields {
		if b.fromFields[f.Name] = nil; isPII(f) {
			b.fromFields[f.Name] = all
		}
	}
}

// unmatchedOf gives the step of a port the columns that a join takes from its stream.
func (b *block) unmatchedOf(join *block) {
	if b.Prose = "the rows of " + join.Name + " without a partner"; join.in == nil {
		return
	}
	b.in = marked(join.in, join.in.Name+"@"+b.Name, func(field string) (from []*plan.Field) {
		for _, st := range join.inputs {
			if st.schema != nil {
				from, b.fromFields[field] = append(from, st.schema.field(field)), append(b.fromFields[field], ref{st.block.Name, field})
			}
		}
		return from
	})
}

func (b *block) isPort() bool { return b.portAt.Text != "" }

// readsPort returns the step of a port of b, nil if nothing reads the port.
func (s *scenario) readsPort(b *block, port string) *block { return s.byName[b.Name+"."+port] }

// unusedPort reports readers of X.rejected that no row can reach.
func (s *scenario) unusedPort(b *block) {
	p := s.readsPort(b, "rejected")
	if p == nil || b.out == nil || b.unbound() {
		return
	}
	switch v := p.portAt; {
	case !slices.ContainsFunc(b.fails, func(f failure) bool { return f.port == "rejected" }):
		hint := "remove the block that reads it"
		if len(b.fails) > 0 {
			hint = `the rows without a partner are in "` + b.Name + `.unmatched"`
		}
		s.diags.Add(lang.CodeFailure, v.At(0), len(v.Text), "no row can get to %q", v.Text).WithHint("%s", hint)
	case b.OnError == "fail" || b.OnError == "skip":
		s.diags.Add(lang.CodeFailure, v.At(0), len(v.Text), "block %q has on_error=%s, so no row can get to %q", b.Name, b.OnError, v.Text).
			WithHint("remove on_error=")
	}
}
