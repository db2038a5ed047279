package byvalue

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

const useSQL = "use a SQL step, or convert the value with string(…) to compare its text"

// Scope holds the columns that an expression reads.
type Scope struct {
	g      *graph.Graph
	fields []plan.Field
	types  expr.ColumnTypes
}

// NewScope returns the scope of columns that come from a block.
func NewScope(g *graph.Graph, from *graph.Block, fields []plan.Field) *Scope {
	s := &Scope{g: g, fields: fields, types: expr.ColumnTypes{}}
	for _, f := range fields {
		kind, _ := expr.KindOf(f.Type)
		switch t := sql.FieldType(&f, from.SampledShape); {
		case expr.HasOwnText(t):
			s.types[f.Name] = t.Bare()
		case kind != expr.String && kind != expr.JSON:
		case t == types.UUID || t.OpaqueName() == "uuid":
			s.types[f.Name] = types.UUID
		case t == types.Binary || expr.NeedsKey(t, true):
			s.types[f.Name] = t.Bare()
		}
	}
	return s
}

// refuse reports an argument that would compare texts.
func (s *Scope) refuse(at lang.Value, hint, format string, args ...any) {
	s.g.Diags.AddAt(lang.CodeType, at, format, args...).WithHint("%s", hint)
}

// substitute gives the parameters in text the form that package expr reads.
func (s *Scope) substitute(text string) string {
	src, _, _ := s.g.Params.Substitute(new(lang.Diagnostics), lang.Value{Text: text})
	return src
}

func (s *Scope) parse(text string) (*expr.Node, error) {
	return expr.Parse(s.substitute(text), s.fields, s.g.Params.List)
}

// Expression returns v with comparisons that use the types of their operands.
func (s *Scope) Expression(v lang.Value) lang.Value {
	v.Text = s.comparisons(v, v.Text)
	return v
}

func (s *Scope) comparisons(at lang.Value, text string) string {
	if columns, ok := s.typedColumns(at, text); ok {
		return s.declare(text, columns, expr.QuoteColumn)
	}
	return text
}

// typedColumns returns the columns whose types the comparisons in text need. ok is false if text stays as it is.
func (s *Scope) typedColumns(at lang.Value, text string) (columns []string, ok bool) {
	if len(s.types) == 0 {
		return nil, false
	}
	tree, err := expr.Tree(s.substitute(text), s.fields)
	if err != nil {
		return nil, false
	}
	var names graph.Identifiers
	ast.Walk(&tree.Node, &names)
	for _, id := range names {
		if s.types[id.Value] != types.Null {
			columns = graph.AppendUnique(columns, id.Value)
		}
	}
	n, err := s.parse(s.declare(text, columns, expr.QuoteColumn))
	if mismatch, ok := errors.AsType[expr.ComparisonError](err); ok {
		s.refuse(at, useSQL, "%v", mismatch)
	}
	if err != nil {
		return nil, false
	}
	n.Walk(func(part *expr.Node) {
		if operation := textOperation(part); operation != "" && slices.ContainsFunc(part.Args, s.isBinary) {
			s.refuseBinary(at, operation)
		}
	})
	return columns, n.ComparesByValue()
}

func (s *Scope) isBinary(n *expr.Node) bool { return s.types.Of(n) == types.Binary }

// textOperation returns the name of the operation of n if it treats its arguments as text, and otherwise "".
func textOperation(n *expr.Node) string {
	switch {
	case n.Op == expr.OpAdd, n.Op == expr.OpMatch:
		return string(n.Op)
	case n.Op == expr.OpCall && !n.IsSQLCall() && n.Name != "string" && n.Name != "in":
		return n.Name
	}
	return ""
}

func (s *Scope) refuseBinary(at lang.Value, operation string) {
	s.refuse(at, "use a SQL step, in which decode(…) gives the value's text and length(…) counts its bytes, or write string(…) for the hexadecimal digits",
		"%s takes text, but would get the hexadecimal digits of a binary value", operation)
}

// declare puts expr.ByValue around text. spell returns the expression for a column.
func (s *Scope) declare(text string, columns []string, spell func(string) string) string {
	if strings.Contains(text, "//") { // It may end with a comment.
		text += "\n"
	}
	args := []string{text}
	for _, name := range columns {
		args = append(args, spell(name), quoted(s.types[name]))
	}
	return fmt.Sprintf("%s(%s)", expr.ByValue, strings.Join(args, ", "))
}

func quoted(t types.Type) string { return logical.Quoted(t.String()) }

// Storage returns the plan.Field.Stored with which a column keeps the type of an expression, or "".
func (s *Scope) Storage(text string) string {
	if len(s.types) == 0 {
		return ""
	}
	n, err := s.parse(text)
	if err != nil {
		return ""
	}
	switch t := s.types.Of(n); {
	case isHeldAsString(t):
		return expr.FieldOf(t).Stored
	case t.IsNested() && n.Kind == expr.JSON && n.Op != expr.OpField && s.g.Stream == nil: // A stream's shapes may be sampled.
		return stored.Shape(t).StoredAs(n.PlanType())
	}
	return ""
}

func isHeldAsString(t types.Type) bool {
	return t == types.UUID || t == types.Interval || t.Kind == types.EnumKind
}

// keepType returns an argument or a result of an aggregate in a form that gives the output column its type.
func (s *Scope) keepType(text string, t types.Type) string {
	if !isHeldAsString(t) {
		return text
	}
	return fmt.Sprintf("%s(%s, %s)", expr.Typed, text, quoted(t))
}
