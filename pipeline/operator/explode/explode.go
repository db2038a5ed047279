// Package explode implements the explode step.
package explode

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

type explode struct {
	column int
	kind   vector.Kind
	// appendElements appends the elements of list to v.
	appendElements func(v *vector.Vector, list string)
	// outer is true if a row with no elements is kept, with a null as its element.
	outer       bool
	usedColumns []bool
}

func bind(s *operator.Setup) (operator.Operator, error) {
	columns, err := operator.Columns(s.In(0), s.Block.Step.Fields...)
	if err != nil || len(columns) != 1 {
		return nil, errs.E(errs.Invalid, "read field", "explode needs exactly one existing field, got %q", s.Block.Step.Fields)
	}
	list, f := &s.In(0)[columns[0]], &s.Out()[columns[0]]
	e := &explode{column: columns[0], kind: vector.TypeOf(f.Type).Kind, outer: f.Nullable, appendElements: appendJSONElements}
	if list.NullElements {
		e.outer = s.Block.Step.Outer
	}
	switch element, _ := plan.Element(list.Type); {
	case element != "" && list.NullElements:
		e.appendElements = func(v *vector.Vector, list string) { appendNullableElements(v, list, element) }
	case element == "string":
		e.appendElements = appendTypedElements[string]
	case element == "int64":
		e.appendElements = appendTypedElements[int64]
	case element == "float64":
		e.appendElements = appendTypedElements[float64]
	case element == "bool":
		e.appendElements = appendTypedElements[bool]
	case list.Shape().Type == plan.Map:
		e.appendElements = appendJSONValues
	case list.NullElements:
		e.appendElements = appendNullableJSONElements
	}
	return e, nil
}

func appendTypedElements[T sdk.Element](v *vector.Vector, list string) {
	for _, x := range sdk.List[T](list).Values() {
		v.Resize(v.Len() + 1)
		v.SetValue(v.Len()-1, x)
	}
}

// appendNullableElements appends the elements of a list that may contain nulls. The list was written by a file reader, so
// every non-null element is known to have type typ.
func appendNullableElements(v *vector.Vector, list, typ string) {
	jsonl.Each(list, func(element string) bool {
		row := v.Len()
		v.Resize(row + 1)
		text, ok := jsonl.Find(element, "")
		switch {
		case !ok:
		case typ == "string":
			v.SetString(row, text)
		case typ == "int64":
			v.N[row], ok = ops.TryInt(text)
		case typ == "float64":
			v.Floats()[row], ok = ops.FloatMember(text)
		default:
			v.N[row] = int64(vector.Bit(text == "true"))
		}
		if !ok {
			v.SetNull(row)
		}
		return true
	})
}

// appendJSONElements appends the elements of a JSON list. A non-null value that is not a list is treated as a one-element
// list.
func appendJSONElements(v *vector.Vector, value string) {
	if value != "" && value[0] != '[' && value != "null" {
		value = "[" + value + "]"
	}
	appendJSONValues(v, value)
}

// appendNullableJSONElements is like appendJSONElements, but turns a JSON null element into a null value.
func appendNullableJSONElements(v *vector.Vector, value string) {
	first := v.Len()
	appendJSONElements(v, value)
	for i := first; i < v.Len(); i++ {
		if v.String(i) == "null" {
			v.SetNull(i)
		}
	}
}

// appendJSONValues appends the elements of a JSON list or the values of a JSON object.
func appendJSONValues(v *vector.Vector, value string) {
	jsonl.Each(value, func(element string) bool {
		v.Resize(v.Len() + 1)
		v.SetString(v.Len()-1, element)
		return true
	})
}

// Use implements operator.Operator.
func (e *explode) Use(out []bool) [][]bool {
	e.usedColumns = out
	return [][]bool{operator.WithColumns(out, e.column)}
}

// IsRowWise implements operator.RowWise.
func (e *explode) IsRowWise() bool { return true }

// Trace implements operator.Tracer.
func (e *explode) Trace(_, column int) operator.Trace {
	out := operator.Copy{Column: column}
	if column == e.column {
		out.Path = []string{"0"} // all elements of a list are stored in the same columns
	}
	return operator.Trace{Outputs: []operator.Copy{out}}
}

// Worker implements operator.Operator.
func (e *explode) Worker(int, int) operator.Push {
	var (
		values vector.Vector
		result vector.Batch
		rows   []int32
	)
	return func(in *vector.Batch, out operator.Output) error {
		values.Reset(e.kind, 0)
		rows = rows[:0]
		lists := in.Cols[e.column]
		for i := range in.Len {
			if !lists.IsNull(i) {
				e.appendElements(&values, lists.String(i))
			}
			if e.outer && values.Len() == len(rows) {
				values.Resize(len(rows) + 1)
				values.SetNull(len(rows))
			}
			for len(rows) < values.Len() {
				rows = append(rows, int32(i))
			}
		}
		result.Pick(in, rows, e.usedColumns)
		result.Cols[e.column] = &values
		return out.Emit(&result)
	}
}
