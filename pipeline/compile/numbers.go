package compile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// Where integers, floats and decimals meet in a union or a join, a step before it converts them. So both sides have one type when
// their rows are spread over slices, hashed or stored, and the operators need no rule about it.

// written returns the block that the user wrote: b, or the one whose output b converts.
func (b *block) written() *block {
	if b.Step != nil && b.Step.Kind == plan.StepConvert {
		return b.inputs[0].block
	}
	return b
}

func (b *block) seldomRejects() {
	if !slices.Contains(b.seldom, "step") {
		b.fails, b.seldom = append(b.fails, failure{"rejected", []string{"step"}}), append(b.seldom, "step")
	}
}

// convertInputs converts the streams of a union, and the left keys of a join that puts out the keys of both sides.
func (s *scenario) convertInputs(b *block) {
	if slices.ContainsFunc(b.inputs, func(st *stream) bool { return st.schema == nil }) {
		return
	}
	var types []plan.Field
	if b.isUnion() && len(b.inputs) > 0 {
		types = unitedNumbers(b.inputs)
	} else if right := s.rightOfJoin(b); right != nil && keepsRightRows(b) {
		for _, pair := range mixedKeys(b, b.inputs[0].schema, right.schema) {
			common := plan.CommonNumber(pair[0], pair[1])
			common.Name = pair[0].Name
			types = append(types, common)
		}
	}
	for i, st := range b.inputs {
		b.inputs[i] = s.converted(st, b, types, false)
	}
}

// unitedNumbers returns the common types of the columns that hold numbers in all streams, unless union takes them as they are.
func unitedNumbers(streams []*stream) (types []plan.Field) {
	for _, f := range streams[0].schema.Fields {
		common, mixed := f, false
		for _, st := range streams[1:] {
			other := st.schema.field(f.Name)
			if other == nil || !plan.IsNumber(common.Type) || !plan.IsNumber(other.Type) {
				mixed = false
				break
			}
			if common.Type != other.Type {
				mixed = mixed || !expr.Unitable(common.Type, other.Type)
				common = plan.CommonNumber(&common, other)
			}
		}
		if common.Name = f.Name; mixed {
			types = append(types, common)
		}
	}
	return types
}

// rightOfJoin returns the right side of a built-in join if it is known, and reports nothing.
func (s *scenario) rightOfJoin(b *block) *stream {
	name, with := b.ast.Head.Positional(0), b.ast.Head.Arg("with")
	if name == nil || name.Value.Text != "join" || with == nil || len(b.inputs) == 0 {
		return nil
	}
	if of := s.byName[with.Value.Text]; of != nil && schemaOf(of.stream) != nil {
		return of.stream
	}
	return nil
}

func keepsRightRows(join *block) bool {
	kind := join.ast.Head.Arg("kind")
	return kind != nil && (kind.Value.Text == "right" || kind.Value.Text == "full")
}

// mixedKeys returns the pairs of on= that hold numbers of types which a join does not compare as they are.
func mixedKeys(join *block, left, right *schema) (pairs [][2]*plan.Field) {
	on := join.ast.Head.Arg("on")
	if on == nil || left == nil || right == nil {
		return nil
	}
	fit := expr.Comparable
	if keepsRightRows(join) { // one column gets the keys of both sides
		fit = expr.Unitable
	}
	for _, v := range on.Value.Elems() {
		leftName, rightName, both := strings.Cut(v.Text, "=")
		if !both {
			rightName = leftName
		}
		l, r := left.field(strings.TrimSpace(leftName)), right.field(strings.TrimSpace(rightName))
		if l != nil && r != nil && plan.IsNumber(l.Type) && plan.IsNumber(r.Type) && !fit(l.Type, r.Type) {
			pairs = append(pairs, [2]*plan.Field{l, r})
		}
	}
	return pairs
}

// convertRightKeys returns the right side of a join with keys of the types of the left side. A key that such a type cannot hold
// equals no left key, so it becomes null, unless the join has to put it out.
func (s *scenario) convertRightKeys(join *block) *stream {
	var types []plan.Field
	for _, pair := range mixedKeys(join, join.in, join.right.schema) {
		f := plan.Field{Name: pair[1].Name, Type: pair[0].Type}
		if plan.IsInteger(f.Type) && f.Type != "uint64" {
			f.Type = "int64"
		}
		types = append(types, f)
	}
	return s.converted(join.right, join, types, !keepsRightRows(join))
}

// converted returns a stream whose columns have the types of some fields: st, or the output of a new step before the reader.
func (s *scenario) converted(st *stream, reader *block, types []plan.Field, orNull bool) *stream {
	types = slices.DeleteFunc(slices.Clone(types), func(f plan.Field) bool {
		have := st.schema.field(f.Name)
		return have == nil || have.Type == f.Type || !plan.IsNumber(have.Type)
	})
	if len(types) == 0 {
		return st
	}
	of := st.block
	head := &lang.Annotation{Name: "step", Pos: reader.Pos, Args: []lang.Arg{{Value: lang.Value{Text: string(plan.StepConvert)}}}}
	b := &block{ast: &lang.Block{Head: head}, index: reader.index, inputs: []*stream{st}, in: st.schema}
	b.Name, b.Kind, b.Pos, b.Requires, b.OnError = reader.Name+"."+of.Name, plan.KindStep, reader.Pos, of.Requires, reader.OnError
	for n := 2; s.byName[b.Name] != nil || contains([]string{"rejected", "late", "unmatched"}, b.Name[len(reader.Name)+1:]); n++ {
		b.Name = fmt.Sprintf("%s.%s-%d", reader.Name, of.Name, n)
	}
	b.Prose, b.Step = "the numbers of "+of.Name+" in the types that "+reader.Name+" needs", &plan.Step{Kind: plan.StepConvert, OrNull: orNull}
	if !of.Affinity.SpreadNode {
		b.Affinity = of.Affinity
	}
	out := &schema{}
	out.Name, out.Fields = b.Name, plainFields(st.schema)
	for _, to := range types {
		f := out.field(to.Name)
		f.Type, f.Stored, f.Nullable = to.Type, to.Stored, f.Nullable || orNull
		b.Step.Fields = appendNew(b.Step.Fields, f.Name)
	}
	for _, f := range out.Fields {
		b.setLineage(f.Name, []string{f.Name})
	}
	if !orNull {
		b.seldomRejects()
	}
	b.out = s.keep(out)
	b.stream, st.readers = &stream{block: b, schema: b.out}, append(st.readers, b)
	b.flow()
	// The caller goes through the blocks as they were.
	s.blocks, s.byName[b.Name] = slices.Insert(slices.Clone(s.blocks), slices.Index(s.blocks, reader), b), b
	return b.stream
}
