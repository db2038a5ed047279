package lint

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/numeric"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/sdk/connector"
)

// textUse is what a block does with text. If bytes give the wrong result for one use, they do so for the later ones.
type textUse int

const (
	grouping textUse = iota // equality within one column
	matching                // equality with other text
	ordering
)

// trackedText is text whose bytes may not compare as its values do: a source column for which its database has a rule,
// or text that stands for another type.
type trackedText struct {
	source       *graph.Block
	column, rule string
	wrongFrom    textUse
	// isType is true if the rule belongs to the column's type. Unlike a collation, it does not apply to text that is
	// computed from the column. Package sql checks types itself.
	isType bool
	// ifNative is set if only the connector can tell whether the rule applies. See connector.TextCheck.Prefix.
	ifNative string
	// doubt is set if the text does not come from a database.
	doubt *doubt
}

// CheckComparisons reports blocks whose results can be wrong, or differ from the database's, because the engine compares
// text by its bytes.
func (l *Linter) CheckComparisons() {
	texts, reported := map[graph.Ref][]*trackedText{}, map[*trackedText]bool{}
	for _, b := range l.Blocks {
		c := comparisonCheck{Linter: l, b: b, texts: texts, reported: reported, inputs: b.Inputs, results: map[string][]*trackedText{}}
		if b.InSchema != nil && (len(texts) > 0 || slices.ContainsFunc(b.InSchema.Fields, isNested) || b.Right != nil) {
			c.fields = b.InSchema.Fields
			c.checkBlock()
		}
		if b.OutSchema == nil {
			continue
		}
		for _, f := range b.OutSchema.Fields {
			if f.Type != "string" {
				continue
			}
			own := databaseTextsOf(b, f.Name)
			if own == nil {
				own = c.doubtsAbout(f.Name)
			}
			for _, from := range b.FromFields[f.Name] {
				for _, t := range texts[from] {
					if !slices.Contains(own, t) && t.doubt == nil && (!t.isType || b.SampledShape(f.Name) != "") {
						own = append(own, t)
					}
				}
			}
			if len(own) > 0 {
				texts[graph.Ref{Block: b.Name, Field: f.Name}] = own
			}
		}
		for _, rule := range b.Quality { // Rules about duplicates and references are blocks of their own.
			c := comparisonCheck{Linter: l, b: b, texts: texts, reported: reported, inputs: []*graph.Stream{b.Output}, fields: b.OutSchema.Fields, rule: &rule}
			c.expression(rule.Condition)
		}
	}
}

func isNested(f plan.Field) bool {
	kind, _ := expr.KindOf(f.Type)
	return kind == expr.JSON
}

// databaseTextsOf returns nil unless b is a database source that has its own rule for a string column.
func databaseTextsOf(b *graph.Block, column string) []*trackedText {
	scheme := plan.Scheme(b.URI)
	if b.Kind != plan.KindSource || scheme != "mysql" && scheme != "postgres" || column == b.Operation || b.AST.Head.Arg("collation") != nil {
		return nil
	}
	native, isNative := strings.CutPrefix(b.SampledShapes[column], sql.NativePrefix)
	_, collation, _ := strings.Cut(native, ":")
	t := &trackedText{source: b, column: column, rule: "by the collation " + collation}
	switch {
	case scheme == "mysql" && b.IsUnsampledDatabaseText(column):
		t.rule = "by a collation, which the @contract hides"
	case b.IsUnsampledDatabaseText(column):
		return []*trackedText{
			{source: b, column: column, ifNative: connector.NativeCollated},
			{source: b, column: column, ifNative: connector.NativeSorted, wrongFrom: ordering},
		}
	case numeric.IsText(b, column): // This leaves the comparisons that package byvalue does not rewrite.
		t.rule, t.wrongFrom, t.isType = asNumber, ordering, true
	case !isNative || native == "numeric" || native == "money" || native == "array":
		return nil
	case strings.HasPrefix(native, connector.NativeCollated):
	case strings.HasPrefix(native, connector.NativeSorted):
		t.wrongFrom = ordering
	case scheme == "mysql" && native == "enum":
		t.rule, t.wrongFrom = "as an enum with a collation", matching
	case native == "bpchar":
		t.rule, t.wrongFrom, t.isType = withoutPadding, matching, true
	default:
		groups, sorts := sql.TextAbilities(native)
		if sorts {
			return nil
		}
		t.rule, t.isType = asType+native, true
		if groups {
			t.wrongFrom = ordering
		}
	}
	return []*trackedText{t}
}

const (
	asNumber       = "as a number"
	asType         = "as the type "
	withoutPadding = "without its padding"
)

// comparisonCheck examines the comparisons of one block.
type comparisonCheck struct {
	*Linter
	b        *graph.Block
	rule     *plan.Quality // set if one of its rules is examined instead
	inputs   []*graph.Stream
	texts    map[graph.Ref][]*trackedText
	reported map[*trackedText]bool // true after an error, and false after a warning
	fields   []plan.Field          // the columns that expressions can read
	aliases  map[string][]*trackedText
	results  map[string][]*trackedText // of the columns that the step computes
}

func (c *comparisonCheck) checkBlock() {
	c.expression(c.b.When)
	st := c.b.Step
	if st == nil || c.b.OutSchema == nil {
		return
	}
	props, keys := c.b.Properties(), st.Key
	if props.KeyIsRow {
		keys = c.b.InSchema.Names()
	}
	for _, key := range keys {
		if !props.Auxiliary { // The key of a sink only identifies rows.
			c.use(grouping, c.column(key))
		}
	}
	for _, by := range st.By {
		c.use(ordering, c.column(strings.TrimPrefix(by, "-")))
	}
	for _, on := range st.On {
		c.use(matching, slices.Concat(c.column(on.Left), c.rightColumn(on.Right)))
	}
	c.aliases = map[string][]*trackedText{}
	for _, e := range st.Exprs {
		switch props.Exprs {
		case operator.ExprsComputed:
			c.define(e, c.expression(e.Expr))
		case operator.ExprsRightColumns:
			c.define(e, c.rightColumn(e.Expr))
		case operator.ExprsOther:
			c.define(e, c.call(e.Expr))
		}
	}
	for _, e := range st.Formulas {
		c.results[e.Name] = c.expression(e.Expr)
	}
	c.expression(st.Where)
}

// define lets the step's later expressions read a column that it adds.
func (c *comparisonCheck) define(e plan.Named, texts []*trackedText) {
	c.results[e.Name] = texts
	if plan.FieldIndex(c.fields, e.Name) >= 0 {
		return
	}
	f := plan.Field{Type: e.Type}
	if c.b.RightSchema != nil && c.b.RightSchema.Field(e.Expr) != nil {
		f = *c.b.RightSchema.Field(e.Expr)
	}
	f.Name, f.Nullable = e.Name, true
	c.fields, c.aliases[e.Name] = append(slices.Clip(c.fields), f), texts
}

func (c *comparisonCheck) column(name string) []*trackedText {
	texts := slices.Concat(c.aliases[name], c.doubtsAboutJSON(name))
	for _, in := range c.inputs {
		texts = slices.Concat(texts, c.texts[graph.Ref{Block: in.Block.Name, Field: name}])
	}
	return texts
}

func (c *comparisonCheck) rightColumn(name string) []*trackedText {
	if c.b.Right == nil {
		return nil
	}
	return c.texts[graph.Ref{Block: c.b.Right.Block.Name, Field: name}]
}

// call is like expression, for an aggregate or window call.
func (c *comparisonCheck) call(src string) (result []*trackedText) {
	call, ok := expr.SplitCall(src)
	if !ok {
		return c.expression(src)
	}
	distinct, _ := call.TakeOption("distinct")
	hasOrder := slices.ContainsFunc(call.Options, func(o expr.Option) bool { return o.Key.Text == "by" })
	for i, arg := range call.Args {
		texts := c.expression(arg.Text)
		switch result = append(result, texts...); {
		case slices.Contains([]string{"min", "max", "median"}, call.Name), call.Name == "percentile_disc" && !hasOrder, i == 1 && strings.HasSuffix(call.Name, "_by"):
			c.use(ordering, texts)
		case call.Name == "count_distinct", call.Name == "mode", distinct.Text == "true":
			c.use(grouping, texts)
		}
	}
	for _, o := range call.Options {
		for _, element := range o.Value.Elements() {
			if o.Key.Text == "by" {
				c.use(ordering, c.expression(strings.TrimPrefix(element.Text, "-")))
			} else {
				c.expression(element.Text)
			}
		}
	}
	if call.Name == "string_agg" {
		return slices.DeleteFunc(result, func(t *trackedText) bool { return t.doubt != nil })
	}
	return result
}

// expression checks the comparisons in src, and returns the rules that apply to its result.
func (c *comparisonCheck) expression(src string) []*trackedText {
	n, err := expr.Parse(src, c.fields, c.Params.List)
	if err != nil { // It is empty or a setting, or the step has reported the error.
		return nil
	}
	return c.node(n)
}

var (
	orderingFunctions  = []string{"min", "max", "sql_least", "sql_greatest"}
	matchingOperations = []string{"indexOf", "lastIndexOf", "sql_regexp_extract", "sql_regexp_replace"} // besides all predicates
)

func (c *comparisonCheck) node(n *expr.Node) []*trackedText {
	var operands [][]*trackedText
	for _, arg := range n.Args {
		operands = append(operands, c.node(arg))
	}
	c.checkDoubtfulOperands(n, operands)
	texts := slices.Concat(operands...)
	switch name := cmp.Or(n.Name, string(n.Op)); {
	case n.Op == expr.OpField && (n.Kind == expr.String || n.Kind == expr.JSON):
		return c.column(name)
	case isInequality(n):
		c.use(ordering, slicesx.Without(texts, func(t *trackedText) bool { return t.doubt != nil }))
	case slices.Contains(orderingFunctions, name):
		c.use(ordering, texts)
	case n.Kind == expr.Bool && n.Op != expr.OpIsNull, slices.Contains(matchingOperations, name):
		c.use(matching, texts)
	}
	if n.Kind != expr.String {
		return nil
	}
	texts = slices.DeleteFunc(texts, func(t *trackedText) bool { return t.isType && n.Op != expr.OpElse && n.Op != expr.OpIf })
	return append(texts, c.doubtsAboutMember(n)...)
}

func isInequality(n *expr.Node) bool {
	return slices.Contains([]expr.Op{expr.OpLt, expr.OpLe, expr.OpGt, expr.OpGe}, n.Op)
}

func (c *comparisonCheck) isSQL() bool { return c.rule == nil && c.b.Step != nil && c.b.Step.SQL }

// place returns the name and the position of what is examined.
func (c *comparisonCheck) place() (string, plan.Pos) {
	if c.rule != nil {
		return c.rule.Name, c.rule.Pos
	}
	return cmp.Or(c.b.Query, c.b).Name, c.b.Pos
}

// use reports the columns whose bytes are not good enough. Built-in steps promise to compare text by its bytes, so a
// collation is only a warning there, unless the text is in changes from MySQL or in a changelog.
func (c *comparisonCheck) use(use textUse, texts []*trackedText) {
	b, isSQL := c.b, c.isSQL()
	name, pos := c.place()
	for _, t := range texts {
		if t.doubt != nil {
			if use == ordering {
				c.reportDoubt("orders", t)
			}
			continue
		}
		ordersOtherType := use == ordering && t.isType && t.rule != withoutPadding
		refuses := ordersOtherType || isSQL && t.wrongFrom < ordering || t.source.Operation != "" && (plan.Scheme(t.source.URI) == "mysql" || b.IsChangelog())
		refused, reported := c.reported[t]
		if use < t.wrongFrom || isSQL && t.isType || refused || reported && !refuses {
			continue
		}
		c.reported[t] = refuses
		if t.ifNative != "" {
			t.source.TextChecks = append(t.source.TextChecks, connector.TextCheck{Block: name, Column: t.column, Prefix: t.ifNative, Refuses: refuses})
			continue
		}
		d := c.Diags.Add(lang.CodeType, pos, b.Width(), "the database compares column %s of %s %s, but %q would compare its bytes", t.column, t.source.Name, t.rule, name).
			WithHint("to accept that, give the source collation=binary, or collation => 'binary' in read(); use lower(…) where case must not matter")
		if t.rule == asNumber {
			d.WithHint("convert it with decimal(…) or float(…)")
		} else if t.rule == asType+"interval" || t.rule == asType+"enum" {
			d.WithHint("to accept the order of its text, give the source collation=binary")
		}
		if !refuses {
			d.Warn()
		}
	}
}
