package lint

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/sql"
)

// doubt describes text that may stand for another type. As text, 9 sorts after 10, and their sum is 910, so the author
// must say which is meant.
type doubt struct {
	subject, cause, hint string
	content              content
}

// content is what doubtful text is known to hold.
type content int

const (
	unknownValues  content = iota
	timeValues             // with different offsets or units
	otherValues            // of some type other than text
	fractionValues         // numbers that can be written in several ways
)

func doubtful(source *graph.Block, column string, d doubt) []*trackedText {
	return []*trackedText{{source: source, column: column, isType: true, doubt: &d}}
}

// doubtsAbout returns the doubts about an output column of the block.
func (c *comparisonCheck) doubtsAbout(column string) []*trackedText {
	b := c.b
	if b.Step == nil {
		return doubtsAboutSource(b, column)
	}
	texts, isComputed := c.results[column]
	isCast := b.Properties().Exprs == operator.ExprsCast && slices.ContainsFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == column })
	for _, from := range b.FromFields[column] {
		isAnswer := b.AnswerSchema != nil && b.AnswerSchema.Field(column) != nil
		if !isComputed && !isCast && !isAnswer {
			texts = slices.Concat(texts, c.texts[from])
		}
	}
	var doubts []*trackedText
	for _, t := range texts {
		if t.doubt != nil && !slices.Contains(doubts, t) {
			doubts = append(doubts, t)
		}
	}
	return doubts
}

func doubtsAboutSource(b *graph.Block, column string) []*trackedText {
	d := doubt{
		subject: fmt.Sprintf("column %q", column), content: otherValues,
		hint: fmt.Sprintf(`convert the column first, or declare its type in the source's types=; "%s=string" confirms that it is text`, column),
	}
	isDeclared := b.FileOptions().Types[column] != "" || strings.HasPrefix(b.SampledShapes[column], sql.NativePrefix)
	switch {
	case slices.Contains(b.FallbackColumns, column):
		d.cause = fmt.Sprintf("source %q could not infer its type", b.Name)
	case slices.Contains(b.NumericTextColumns, column) && !isDeclared:
		d.cause = fmt.Sprintf("its values in source %q are numbers in quotes", b.Name)
	default:
		return nil
	}
	return doubtful(b, column, d)
}

// doubtsAboutJSON returns the doubts about an input column that is JSON without a known structure.
func (c *comparisonCheck) doubtsAboutJSON(column string) []*trackedText {
	i := plan.FieldIndex(c.fields, column)
	if i < 0 || c.fields[i].Type != "json" || len(c.fields[i].Shape().Of) > 0 || c.isSQL() {
		return nil
	}
	name := expr.QuoteColumn(column)
	return doubtful(nil, "", doubt{
		subject: fmt.Sprintf("column %q", column), cause: "it is JSON",
		hint: fmt.Sprintf("derive float(%s) for numeric order, or string(get(%[1]s, '')) for alphabetical order", name),
	})
}

// doubtsAboutMember returns the doubts about n if it reads a member as text.
func (c *comparisonCheck) doubtsAboutMember(n *expr.Node) []*trackedText {
	if n.Op != expr.OpCall || n.Name != "get" {
		return nil
	}
	d, conversion := doubt{subject: "get(…)"}, "float"
	if n.Path != nil && n.Args[0].Op == expr.OpField {
		d.subject = memberText(n.Args[0].Name, n.Path)
	}
	switch shape := c.shapeOfMember(n); {
	case c.isQuotedNumber(n):
		d.cause, d.content = "its values are numbers in quotes", otherValues
		if c.isSQL() {
			d.subject, d.hint = "a member", `cast the member to a number, or write x->>'name' to use its text`
			return doubtful(nil, "", d)
		}
	case c.isSQL() || !n.IsJSONMember():
		return nil
	case shape.Type == "json":
		d.cause = "its type is unknown"
	case plan.IsInteger(shape.Type):
		d.cause, d.content, conversion = "it holds integers", otherValues, "int"
	case plan.IsNumber(shape.Type):
		d.cause, d.content = "it holds numbers", fractionValues
	case shape.Type == "time" && !shape.IsDateOnly() && shape.Storage().Zone != plan.Local, shape.Type == "duration" && !shape.Storage().IsClock():
		d.cause, d.content, conversion = "it holds "+shape.Type+"s", timeValues, shape.Type
	default:
		return nil
	}
	d.hint = fmt.Sprintf("steps read members as text: write %s(%s) to use its value, or string(%[2]s) to use its text", conversion, d.subject)
	return doubtful(nil, "", d)
}

func selectionOf(get *expr.Node) (column *expr.Node, path []string) {
	if get.Path != nil && get.Args[0].Op == expr.OpField {
		return get.Args[0], get.Path
	}
	return get.Selection()
}

// isQuotedNumber reports whether a call of get reads a member whose sampled values are all numbers in quotes.
func (c *comparisonCheck) isQuotedNumber(get *expr.Node) bool {
	column, path := selectionOf(get)
	if column == nil || c.blockWith(column.Name) == nil {
		return false
	}
	source, name := c.blockWith(column.Name).SourceOfColumn(column.Name)
	for _, key := range path {
		if isIndex(key) {
			key = ""
		}
		name = infer.MemberName(name, key)
	}
	return source != nil && slices.Contains(source.NumericTextColumns, name)
}

// shapeOfMember returns what a schema or a sample shows about the result of a call of get, and otherwise JSON.
func (c *comparisonCheck) shapeOfMember(get *expr.Node) plan.Shape {
	unknown, text := plan.Shape{Type: "json"}, plan.Shape{Type: "string"}
	if get.Args[0].PlanType() == "[]string" {
		return text
	}
	column, path := selectionOf(get)
	if column == nil {
		return unknown
	}
	f := c.fields[plan.FieldIndex(c.fields, column.Name)]
	if from := c.blockWith(f.Name); from != nil && f.Stored == "" { // The JSON of a stream has only a sampled shape.
		if len(path) == 0 && c.sampled[graph.Ref{Block: from.Name, Field: f.Name}].hasStrings {
			return text
		}
		f.Stored = from.SampledShape(f.Name)
	}
	member := expr.Node{Path: path, Args: []*expr.Node{column}}
	if m, ok := member.Member([]plan.Field{f}); ok && m.Unknown == "" {
		return m.Shape
	}
	return unknown
}

// blockWith returns the block from which a column that expressions can read comes, or nil.
func (c *comparisonCheck) blockWith(column string) *graph.Block {
	if _, ok := c.aliases[column]; ok {
		return c.b
	}
	if len(c.inputs) == 0 {
		return nil
	}
	return c.inputs[0].Block
}

// checkDoubtfulOperands checks a binary operator. operands holds the texts that reach each of its sides.
func (c *comparisonCheck) checkDoubtfulOperands(n *expr.Node, operands [][]*trackedText) {
	if len(operands) != 2 || n.Args[0].Kind != expr.String {
		return
	}
	sides := [2]*trackedText{firstDoubt(operands[0]), firstDoubt(operands[1])}
	for i, t := range sides {
		if t == nil {
			continue
		}
		other, content := sides[1-i], t.doubt.content
		switch {
		case isInequality(n) && (other != nil || content >= otherValues || content == unknownValues && isNumberInQuotes(n.Args[1-i])):
			c.reportDoubt("orders", t)
		case other == nil || c.isSQL():
			continue
		case n.Op == expr.OpAdd:
			c.reportDoubt("concatenates", t)
		case (n.Op == expr.OpEq || n.Op == expr.OpNe) && content == fractionValues:
			c.reportDoubt("compares", t)
		default:
			continue
		}
		return
	}
}

func firstDoubt(texts []*trackedText) *trackedText {
	return slicesx.First(texts, func(t *trackedText) bool { return t.doubt != nil })
}

func isNumberInQuotes(n *expr.Node) bool {
	_, err := strconv.ParseFloat(n.Text, 64)
	return n.Op == expr.OpConst && err == nil
}

// reportDoubt reports the first use of doubtful text that needs its type.
func (c *comparisonCheck) reportDoubt(verb string, t *trackedText) {
	if c.reported[t] {
		return
	}
	c.reported[t] = true
	if t.source != nil {
		t.source.OrderedFallbacks = append(t.source.OrderedFallbacks, t.column)
	}
	name, pos := c.place()
	c.Diags.Add(lang.CodeType, pos, c.b.Width(), "%q %s %s as text, but %s", name, verb, t.doubt.subject, t.doubt.cause).WithHint("%s", t.doubt.hint)
}
