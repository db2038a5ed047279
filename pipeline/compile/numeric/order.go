package numeric

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql"
)

// IsText reports whether a column of b is a database's number that is read as text. A column that its source lists in
// types= is ordinary text.
func IsText(b *graph.Block, column string) bool {
	source, name := b.SourceOfColumn(column)
	if source == nil || source.OutSchema == nil || source.FileOptions().Types[name] != "" {
		return false
	}
	shape, f := source.SampledShapes[name], source.OutSchema.Field(name)
	return f != nil && f.Type == "string" && (shape == sql.NativePrefix+"numeric" || shape == sql.NativePrefix+"money")
}

// OrderByValue returns a copy of the head of a built-in step in which the numeric text of in is ordered by its value.
// The copy reads additional columns, and keys holds the arguments of a derive step for them.
func OrderByValue(written *lang.Annotation, in *graph.Stream) (head *lang.Annotation, keys []lang.Arg) {
	kind := written.Positional(0).Value.Text
	head = new(*written)
	head.Args = slices.Clone(written.Args)
	for i := range head.Args {
		switch a := &head.Args[i]; {
		case a.Key == "by" && !a.Column && (kind == "sort" || kind == "top" || kind == "window"):
			columns := slices.Clone(a.Value.Elems())
			for j, v := range columns {
				if sign, column := cutSign(v.Text); IsText(in.Block, column) && in.Schema.Field(column) != nil {
					name := "runink_order_" + strconv.Itoa(j+1)
					keys = append(keys, lang.Arg{Key: name, Column: true, KeyPos: v.Pos, Value: lang.Value{Text: sortKey(column), Pos: v.Pos}})
					columns[j].Text = sign + name
				}
			}
			if len(keys) > 0 {
				a.Value = lang.Value{Kind: lang.ValueList, List: columns, Pos: a.Value.Pos}
			}
		case kind == "aggregate" || kind == "pivot" || kind == "window":
			for _, call := range slices.Backward(expr.FindAggregates(a.Value.Text)) {
				if rewriteCall(&call, in.Block) {
					a.Value.Text = a.Value.Text[:call.At] + call.String() + a.Value.Text[call.At+len(call.Text):]
				}
			}
		}
	}
	return head, keys
}

func rewriteCall(call *expr.CallSyntax, in *graph.Block) (changed bool) {
	byValue := func(text string) string {
		if column := strings.Trim(text, "` "); IsText(in, column) {
			changed = true
			return sortKey(column)
		}
		return text
	}
	hasOrder := false
	for i, o := range call.Options {
		if o.Key.Text != "by" {
			continue
		}
		var order []string
		for _, element := range o.Value.Elements() {
			sign, text := cutSign(element.Text)
			order = append(order, sign+byValue(text))
		}
		call.Options[i].Value.Text, hasOrder = "["+strings.Join(order, ", ")+"]", true
	}
	switch name, args := call.Name, call.Args; {
	case len(args) == 1 && (name == "min" || name == "max"):
		call.Name, call.Args = name+"_by", append(args, expr.Fragment{Text: byValue(args[0].Text)})
	case len(args) == 2 && (name == "min_by" || name == "max_by"):
		args[1].Text = byValue(args[1].Text)
	case len(args) == 2 && name == "percentile_disc" && !hasOrder:
		call.Options = append(call.Options, expr.Option{Key: expr.Fragment{Text: "by"}, Value: expr.Fragment{Text: byValue(args[0].Text)}})
	}
	return changed
}

func cutSign(text string) (sign, rest string) {
	rest = strings.TrimPrefix(text, "-")
	return text[:len(text)-len(rest)], rest
}

func sortKey(column string) string { return "sql_numeric_key(" + expr.QuoteColumn(column) + ")" }
