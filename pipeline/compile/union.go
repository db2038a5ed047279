package compile

import (
	"fmt"
	"strings"

	"github.com/runink/runink/pipeline/lang"
)

// isUnion reports whether the block is the built-in step union, which takes streams that
// from= alone does not unite.
func (b *block) isUnion() bool {
	name := b.ast.Head.Positional(0)
	return b.ast.Head.Name == "step" && name != nil && name.Value.Text == "union"
}

// union types a step whose inputs have columns of the same names and types: in any order, of
// any contract. A column can be null if it can be in one of them.
func (s *scenario) union(b *block) {
	s.ownArgs(b, noKeys)
	if len(b.inputs) < 2 {
		if from := b.ast.Head.Arg("from"); from == nil || len(from.Value.Elems()) < 2 { // else a stream was not found
			s.need(b, "two streams or more", `@step("union", from=["a", "b"])`)
		}
		return
	}
	first := b.inputs[0]
	if first.schema == nil {
		return
	}
	out := &schema{}
	out.Name = b.Name
	for _, f := range first.schema.Fields {
		out.Fields = append(out.Fields, plain(f))
		b.setLineage(f.Name, []string{f.Name})
	}
	for _, st := range b.inputs[1:] {
		if st.schema == nil {
			return
		}
		if diff := differences(first, st, false); len(diff) > 0 {
			s.differ(b, first, st, diff).WithHint("give both the same columns: select leaves some out, rename names them, cast and derive make them")
			return
		}
		for i := range out.Fields {
			f, other := &out.Fields[i], st.schema.field(out.Fields[i].Name)
			f.Nullable, f.Stored = f.Nullable || other.Nullable, f.StoredWith(other)
			if f.Layout != other.Layout { // a date's would cut the time of day off
				f.Layout = ""
			}
		}
	}
	b.out = s.keep(out)
	b.in = b.out // each stream is projected to it
}

// differ reports two streams that one block cannot read together.
func (s *scenario) differ(b *block, x, y *stream, diff []string) *lang.Diagnostic {
	from := b.ast.Head.Arg("from")
	what := "have different types"
	if len(diff) > 0 {
		what = "differ: " + strings.Join(diff, "; ")
	}
	d := s.diags.Add(lang.CodeType, from.KeyPos, len(from.Key), "streams %q and %q %s", x.block.Name, y.block.Name, what)
	x.schema.note(d)
	y.schema.note(d)
	return d
}

// differences lists in what the columns of two streams differ, their order left out. nulls says that it
// matters which of them can be null.
func differences(x, y *stream, nulls bool) []string {
	var out []string
	for _, f := range x.schema.Fields {
		if g := y.schema.field(f.Name); g != nil && (g.Type != f.Type || nulls && g.Nullable != f.Nullable) {
			out = append(out, fmt.Sprintf("%q is %s in %q and %s in %q", f.Name, goTypeName(f), x.block.Name, goTypeName(*g), y.block.Name))
		}
	}
	for _, pair := range [][2]*stream{{x, y}, {y, x}} {
		var missing []string
		for _, f := range pair[0].schema.Fields {
			if pair[1].schema.field(f.Name) == nil {
				missing = append(missing, f.Name)
			}
		}
		if len(missing) > 0 {
			out = append(out, fmt.Sprintf("%q has no %s", pair[1].block.Name, strings.Join(missing, ", ")))
		}
	}
	return out
}
