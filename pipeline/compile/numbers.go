package compile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// When a union or join mixes integers, floats and decimals, the compiler inserts a conversion step before it. Both
// sides therefore have the same type by the time their rows are partitioned across slices, hashed or stored, and the
// operators need no special handling for mixed types.

func markRarelyRejects(b *graph.Block) {
	if !slices.Contains(b.RareRejections, "step") {
		b.Failures, b.RareRejections = append(b.Failures, graph.Failure{Port: "rejected", Kinds: []string{"step"}}), append(b.RareRejections, "step")
	}
}

// convertInputs inserts numeric conversions for the input streams of a union. It also converts the left keys of a
// right or full join, because that join outputs the keys of both sides in the same columns.
func (s *scenario) convertInputs(b *graph.Block) {
	if slices.ContainsFunc(b.Inputs, func(st *graph.Stream) bool { return st.Schema == nil }) {
		return
	}
	var types []plan.Field
	if isUnion(b) && len(b.Inputs) > 0 {
		types = commonNumberTypes(b.Inputs)
	} else if right := s.rightOfJoin(b); right != nil && keepsRightRows(b) {
		for _, pair := range mixedKeys(b, b.Inputs[0].Schema, right.Schema) {
			common := plan.CommonNumber(pair[0], pair[1])
			common.Name = pair[0].Name
			types = append(types, common)
		}
	}
	for i, st := range b.Inputs {
		b.Inputs[i] = s.insertConversion(st, b, types, false)
	}
}

// commonNumberTypes returns the common type of each column that is numeric in all streams. It omits the columns that
// a union accepts without conversion.
func commonNumberTypes(streams []*graph.Stream) (types []plan.Field) {
	for _, f := range streams[0].Schema.Fields {
		common, mixed := f, false
		for _, st := range streams[1:] {
			field := st.Schema.Field(f.Name)
			if field == nil || !plan.IsNumber(common.Type) || !plan.IsNumber(field.Type) {
				mixed = false
				break
			}
			if common.Type != field.Type {
				mixed = mixed || !expr.HasCommonType(common.Type, field.Type)
				common = plan.CommonNumber(&common, field)
			}
		}
		common.Name = f.Name
		if mixed {
			types = append(types, common)
		}
	}
	return types
}

// rightOfJoin returns the right side of a built-in join, or nil if it is unknown. It reports no diagnostics.
func (s *scenario) rightOfJoin(b *graph.Block) *graph.Stream {
	def, with := builtinDef(b.AST.Head), b.AST.Head.Arg("with")
	if def == nil || !def.IsJoin || with == nil || len(b.Inputs) == 0 {
		return nil
	}
	if right := s.ByName[with.Value.Text]; right != nil && graph.SchemaOf(right.Output) != nil {
		return right.Output
	}
	return nil
}

func keepsRightRows(join *graph.Block) bool {
	kind := join.AST.Head.Arg("kind")
	return kind != nil && (kind.Value.Text == "right" || kind.Value.Text == "full")
}

// mixedKeys returns the key pairs in on= whose numeric types a join cannot compare without conversion.
func mixedKeys(join *graph.Block, left, right *graph.Schema) (pairs [][2]*plan.Field) {
	on := join.AST.Head.Arg("on")
	if on == nil || left == nil || right == nil {
		return nil
	}
	compatible := expr.Comparable
	if keepsRightRows(join) { // one output column holds the keys of both sides
		compatible = expr.HasCommonType
	}
	for _, v := range on.Value.Elems() {
		leftName, rightName, hasTwoNames := strings.Cut(v.Text, "=")
		if !hasTwoNames {
			rightName = leftName
		}
		l, r := left.Field(strings.TrimSpace(leftName)), right.Field(strings.TrimSpace(rightName))
		if l != nil && r != nil && plan.IsNumber(l.Type) && plan.IsNumber(r.Type) && !compatible(l.Type, r.Type) {
			pairs = append(pairs, [2]*plan.Field{l, r})
		}
	}
	return pairs
}

// convertRightKeys returns the right side of a join with its keys converted to the types of the left keys. If a
// right key does not fit the left type, it cannot match any left key and is converted to null. In a right or full
// join, the key is not converted to null, because the join must output it even without a match.
func (s *scenario) convertRightKeys(join *graph.Block) *graph.Stream {
	var types []plan.Field
	for _, pair := range mixedKeys(join, join.InSchema, join.Right.Schema) {
		f := plan.Field{Name: pair[1].Name, Type: pair[0].Type}
		if plan.IsInteger(f.Type) && f.Type != "uint64" {
			f.Type = "int64"
		}
		types = append(types, f)
	}
	return s.insertConversion(join.Right, join, types, !keepsRightRows(join))
}

// insertConversion converts the columns of st that are listed in types. It inserts a conversion step before reader
// and returns that step's output. If no column needs converting, it returns st.
func (s *scenario) insertConversion(st *graph.Stream, reader *graph.Block, types []plan.Field, orNull bool) *graph.Stream {
	types = slicesx.Without(types, func(f plan.Field) bool {
		current := st.Schema.Field(f.Name)
		return current == nil || current.Type == f.Type || !plan.IsNumber(current.Type)
	})
	if len(types) == 0 {
		return st
	}
	upstream := st.Block
	head := &lang.Annotation{Name: "step", Pos: reader.Pos, Args: []lang.Arg{{Value: lang.Value{Text: string(plan.StepConvert)}}}}
	b := &graph.Block{AST: &lang.Block{Head: head}, Index: reader.Index, Inputs: []*graph.Stream{st}, InSchema: st.Schema}
	b.Name, b.Kind, b.Pos, b.Requires, b.OnError = reader.Name+"."+upstream.Name, plan.KindStep, reader.Pos, upstream.Requires, reader.OnError
	for n := 2; s.ByName[b.Name] != nil || slices.Contains([]string{"rejected", "late", "unmatched"}, b.Name[len(reader.Name)+1:]); n++ {
		b.Name = fmt.Sprintf("%s.%s-%d", reader.Name, upstream.Name, n)
	}
	b.Prose, b.Step = "the numeric columns of "+upstream.Name+", converted to the types that "+reader.Name+" needs", &plan.Step{Kind: plan.StepConvert, OrNull: orNull}
	if !upstream.Affinity.SpreadNode {
		b.Affinity = upstream.Affinity
	}
	out := &graph.Schema{}
	out.Name, out.Fields = b.Name, plainFields(st.Schema)
	for _, to := range types {
		f := out.Field(to.Name)
		f.Type, f.Stored, f.Nullable = to.Type, to.Stored, f.Nullable || orNull
		b.Step.Fields = graph.AppendUnique(b.Step.Fields, f.Name)
	}
	for _, f := range out.Fields {
		setLineage(b, f.Name, []string{f.Name})
	}
	if !orNull {
		markRarelyRejects(b)
	}
	b.OutSchema = s.registerSchema(out)
	b.Output, st.Readers = &graph.Stream{Block: b, Schema: b.OutSchema}, append(st.Readers, b)
	inheritFlow(b)
	// Clone the list, because the caller is still iterating over the original.
	s.Blocks, s.ByName[b.Name] = slices.Insert(slices.Clone(s.Blocks), slices.Index(s.Blocks, reader), b), b
	return b.Output
}
