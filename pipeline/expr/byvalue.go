package expr

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/expr-lang/expr/ast"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/sqlfn"
	"github.com/runink/runink/pipeline/expr/stored"
)

// The compiler puts these calls around the expressions of built-in steps.
const (
	// ByValue names sql_by_value(a < b, a, "INTERVAL", b, "INTERVAL"). The comparisons in its first argument, and its
	// calls of string, use the types of the listed columns instead of the kinds that hold them.
	ByValue = sqlfn.Prefix + "by_value"
	// SortKey names sql_sort_key(a, "INTERVAL"), which is registry.SortKey for a value that is known to have the type.
	SortKey = sqlfn.Prefix + "sort_key"
	// Typed names sql_typed(a.b, "INTERVAL"), which passes the type of an argument on to the result of its aggregate.
	Typed = sqlfn.Prefix + "typed"
)

// ComparisonError is a comparison within ByValue that is possible only for the texts of its operands.
type ComparisonError struct{ error }

// ColumnTypes holds the logical types of columns.
type ColumnTypes map[string]types.Type

// Of returns the type of a column, of a member, or of a choice among those. Otherwise it returns types.Null.
func (c ColumnTypes) Of(n *Node) types.Type {
	switch {
	case c == nil:
	case n.Field != nil:
		return stored.TypeOf(n.Field.Shape())
	case n.Op == OpField:
		return c[n.Name]
	case n.Op == OpIf || n.Op == OpElse:
		a, b := n.Args[len(n.Args)-2], n.Args[len(n.Args)-1]
		first, second := c.Of(a), c.Of(b)
		if t := cmp.Or(first, second); first == second || isLiteralOf(t, a) || isLiteralOf(t, b) {
			return t
		}
	case n.Op == OpCall && n.Name == "json":
		if t := c.Of(n.Args[0]); t.IsNested() {
			return t
		}
	case n.Path != nil:
		t := c.Of(n.Args[0])
		for _, key := range n.Path {
			t = memberType(t, key)
		}
		return t
	}
	return types.Null
}

// isLiteralOf reports whether n is a literal that a column of type t could hold.
func isLiteralOf(t types.Type, n *Node) bool {
	if n.Op != OpConst || n.Kind != String || t.IsNested() {
		return n.Op == OpNull
	}
	v, err := t.Parse(n.Text)
	return err == nil && (t != types.UUID || stored.Format(t, v) == n.Text)
}

func memberType(t types.Type, key string) types.Type {
	if !t.IsNested() {
		return types.Null
	}
	members := t.Members()
	if _, err := strconv.Atoi(key); t.Kind == types.MapKind || t.Kind == types.ListKind && err == nil {
		return members[len(members)-1].Type
	}
	if i := t.Index(key); i >= 0 {
		return members[i].Type
	}
	return types.Null
}

// NeedsKey reports whether the text of a type lacks the equality of its values, or with ordered, their order. JSON has
// no other equality than that of its text.
func NeedsKey(t types.Type, ordered bool) bool {
	return t == types.Interval || t.IsNested() && (ordered || !t.Contains(types.JSONKind)) || ordered && t.Kind == types.EnumKind
}

// HasOwnText reports whether a type is held in a kind whose text says something else: a date or a local timestamp
// in a time with a zone, or a time of day in a duration.
func HasOwnText(t types.Type) bool {
	return t == types.Date || t == types.Time || t.Kind == types.TimestampKind && !t.Zoned
}

// ComparesByValue reports whether ByValue has changed the meaning of a parsed expression.
func (n *Node) ComparesByValue() bool { return n.byValue }

// Subject names the value of a call in an error. A sort key has the name of its operand.
func (n *Node) Subject() string {
	switch {
	case n.standsFor != nil:
		return n.standsFor.Subject()
	case n.Op == OpField:
		return n.Name
	case n.Op == OpCall:
		return "the result of " + n.Name
	}
	return "the value"
}

func (p *builder) byValue(items []ast.Node) (*Node, error) {
	if len(items)%2 != 1 {
		return nil, errTree
	}
	defer func(outer ColumnTypes) { p.types = outer }(p.types)
	p.types = ColumnTypes{}
	for pair := range slices.Chunk(items[1:], 2) {
		column, t, err := p.typedOperand(pair)
		if err != nil {
			return nil, err
		}
		p.types[column.Name] = t
	}
	n, err := p.node(items[0])
	if err != nil {
		return nil, err
	}
	n.walk(func(m *Node) {
		if p.types.losesInterval(m) {
			err = ComparisonError{errors.New("the result is an INTERVAL in some rows and text in others")}
		}
	})
	return n, err
}

// losesInterval reports whether n chooses between an interval and a text.
func (c ColumnTypes) losesInterval(n *Node) bool {
	isInterval := func(arg *Node) bool { return c.Of(arg) == types.Interval }
	return (n.Op == OpIf || n.Op == OpElse) && slices.ContainsFunc(n.Args, isInterval) && !isInterval(n)
}

func (p *builder) typedOperand(pair []ast.Node) (*Node, types.Type, error) {
	if len(pair) != 2 {
		return nil, types.Null, errTree
	}
	t, typeErr := storedType(pair[1])
	n, err := p.node(pair[0])
	return n, t, cmp.Or(typeErr, err)
}

func (p *builder) sortKey(items []ast.Node) (*Node, error) {
	n, t, err := p.typedOperand(items)
	if err != nil {
		return nil, err
	}
	return p.applyKernel(registry.SortKey, n, t, types.Binary)
}

func (p *builder) typed(items []ast.Node) (*Node, error) {
	n, t, err := p.typedOperand(items)
	if err != nil {
		return nil, err
	}
	n.Field = new(FieldOf(t))
	n.declared = t
	return n, checkHolds(n, t)
}

// applyKernel calls a function that is null only for null. The call gives its step no rejected port, so that a
// pipeline needs no @dlq because of it.
func (p *builder) applyKernel(name string, x *Node, from, to types.Type) (_ *Node, err error) {
	c, ok := registry.Resolve(name, []types.Type{from}, to)
	if !ok {
		return nil, fmt.Errorf("cannot convert %s to %s", from, to)
	}
	if from.IsNested() && x.Kind == String { // A member is text.
		if x, err = p.callOf("json", []*Node{x}, nil); err != nil {
			return nil, err
		}
	}
	n, err := p.typedCall(c, []*Node{x})
	if err != nil {
		return nil, err
	}
	n.Nullable = n.Args[0].Nullable
	n.canFail = false
	n.Field = new(FieldOf(to))
	n.standsFor = x
	p.usesTypes = true
	return n, nil
}

// keyOperands replaces the operands of a comparison with values whose bytes compare as the operands do.
func (p *builder) keyOperands(operands []*Node, ordered bool) error {
	common := types.Null
	for _, x := range operands {
		t := p.types.Of(x)
		if !isOwnKey(t) && !NeedsKey(t, ordered) {
			continue
		}
		wider, ok := types.Common(common, t)
		if !ok || wider == types.Text {
			return ComparisonError{fmt.Errorf("cannot compare %s with %s", common, t)}
		}
		common = wider
	}
	if common == types.Null {
		return nil
	}
	for i, x := range operands {
		key, err := p.keyAs(x, common)
		if err != nil {
			return ComparisonError{err}
		}
		operands[i] = key
	}
	return nil
}

// isOwnKey reports whether the text that holds a type compares as its values do. A literal may have another form.
func isOwnKey(t types.Type) bool { return t == types.UUID || t == types.Binary }

// keyAs converts x to t, and returns its key.
func (p *builder) keyAs(x *Node, t types.Type) (_ *Node, err error) {
	switch from := p.types.Of(x); {
	case t.Contains(types.JSONKind):
		err = fmt.Errorf("%s has no order", t)
	case from == t:
	case x.Op == OpConst && x.Kind == String:
		return p.literalKey(x.Text, t)
	case x.Op == OpParam && x.Kind == String:
		x, err = p.applyKernel(registry.Cast, x, types.Text, t)
	case x.Kind == Duration && t == types.Interval:
		x, err = p.applyKernel(registry.Cast, x, types.Duration, t)
	case x.Kind == JSON && t.IsNested(), from.IsNested():
		x, err = p.applyKernel(registry.Cast, x, cmp.Or(from, types.JSON), t)
	default:
		err = fmt.Errorf("cannot compare %s with a value of type %s", t, KindName(x.Kind))
	}
	if err != nil || isOwnKey(t) {
		return x, err
	}
	return p.applyKernel(registry.SortKey, x, t, types.Binary)
}

func (p *builder) literalKey(text string, t types.Type) (*Node, error) {
	v, err := t.Parse(text)
	if err != nil {
		return nil, err
	}
	key := stored.Format(types.Binary, t.AppendKey(nil, v))
	if isOwnKey(t) {
		key = stored.Format(t, v)
	}
	p.usesTypes = p.usesTypes || key != text
	return &Node{Op: OpConst, Kind: String, Text: key}, nil
}

// refuseKeyed returns an error if an operation that knows only texts would be wrong for an operand.
func (p *builder) refuseKeyed(operation string, operands []*Node, ordered bool) error {
	for _, x := range operands {
		if t := p.types.Of(x); NeedsKey(t, ordered) {
			return ComparisonError{fmt.Errorf("%s is not defined for %s", operation, t)}
		}
	}
	return nil
}

// asElement converts a value for which a list is searched.
func (p *builder) asElement(x, list *Node) (*Node, error) {
	operands := []*Node{x, {Kind: String, Args: []*Node{list}, Path: []string{"0"}}}
	if err := p.refuseKeyed("in with a column of lists", operands, false); err != nil {
		return nil, err
	}
	err := p.keyOperands(operands, false)
	return operands[0], err
}

// TimeOfDay parses a literal such as 09:30 for a column that holds times of day. As a duration, it could also be minutes
// and seconds.
func TimeOfDay(column *plan.Field, literal string) (time.Duration, bool) {
	if column.Type != "duration" || !column.Storage().IsClock() {
		return 0, false
	}
	for _, spelled := range []string{literal, literal + ":00"} {
		if d, err := text.Duration([]byte(spelled)); err == nil && strings.Contains(literal, ":") {
			return d, true
		}
	}
	return 0, false
}
