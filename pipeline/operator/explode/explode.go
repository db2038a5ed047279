// Package explode implements the explode step.
package explode

import (
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

type explode struct {
	column       int
	kind         vector.Kind
	element      string // the element type of a typed list
	nullElements bool   // a null element becomes a null, and not the JSON text null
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
		e.outer, e.nullElements = s.Block.Step.Outer, true
	}
	switch element, _ := plan.Element(list.Type); {
	case element != "":
		e.element, e.appendElements = element, func(v *vector.Vector, list string) { appendTypedElements(v, list, element) }
		if !list.NullElements {
			e.appendElements = goListReaders[element]
		}
	case list.Shape().Type == plan.Map:
		e.appendElements = appendJSONValues
	case list.NullElements:
		e.appendElements = appendNullableJSONElements
	}
	return e, nil
}

// goListReaders holds the readers for lists that a Go step may have written.
var goListReaders = map[string]func(*vector.Vector, string){
	"string": appendStrings, "int64": appendDecoded[int64], "float64": appendDecoded[float64], "bool": appendDecoded[bool],
}

// appendStrings avoids the decoder for a compact list of strings without escapes.
func appendStrings(v *vector.Vector, list string) {
	first := v.Len()
	rest, ok := strings.CutPrefix(list, `["`)
	for ok = ok && !strings.Contains(list, `\`) && utf8.ValidString(list); ok; rest, ok = strings.CutPrefix(rest, `,"`) {
		var element string
		element, rest, _ = strings.Cut(rest, `"`)
		v.Resize(v.Len() + 1)
		if v.SetString(v.Len()-1, element); rest == "]" {
			return
		}
	}
	v.Resize(first)
	appendDecoded[string](v, list)
}

func appendDecoded[T sdk.Element](v *vector.Vector, list string) {
	for _, x := range sdk.List[T](list).Values() {
		v.Resize(v.Len() + 1)
		v.SetValue(v.Len()-1, x)
	}
}

// appendTypedElements appends the elements of a list that may contain nulls. The list was written by a file reader, so
// every non-null element is known to have type typ.
func appendTypedElements(v *vector.Vector, list, typ string) {
	rawjson.Each(list, func(element string) bool {
		row := v.Len()
		v.Resize(row + 1)
		text, ok := rawjson.Find(element, "")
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
	rawjson.Each(value, func(element string) bool {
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

// Defers implements operator.Deferrer.
func (e *explode) Defers(int) bool { return true }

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
		values         vector.Vector
		result, loaded vector.Batch
		rows           []int32
	)
	columnar := columnarExplode{explode: e}
	return func(in *vector.Batch, out operator.Output) error {
		if b := columnar.apply(in); b != nil {
			return out.Emit(b)
		}
		in = loaded.Load(in, []int{e.column})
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
