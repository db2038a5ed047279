package lint

import (
	"fmt"
	"go/token"
	"maps"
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
)

// sampledJSON holds what a source's sample revealed about a JSON column.
type sampledJSON struct {
	listPaths  map[string]bool // see infer.Table.ListPaths
	noLists    bool            // no top-level value is a list
	hasStrings bool            // some values are strings that explode extracted from lists
	keepsJSON  bool            // the user has asked for JSON, in types= or by using SQL
}

// hasUnwantedQuotes reports whether the text of some values has quotes that the user may not expect.
func (s sampledJSON) hasUnwantedQuotes() bool { return s.hasStrings && !s.keepsJSON }

// RecordSample records what the sample t revealed about the lists in column f of a source.
func (l *Linter) RecordSample(source *graph.Block, f *plan.Field, t *infer.Table) {
	if paths := t.ListPaths(f.Name); len(paths) > 0 || f.Type == "json" && t.HasNoLists(f.Name) {
		l.sampled[graph.Ref{Block: source.Name, Field: f.Name}] = sampledJSON{listPaths: paths, noLists: t.HasNoLists(f.Name), keepsJSON: source.FileOptions().Types[f.Name] == "json"}
	}
}

// propagateSampledMember records the sample information for a derived column such as json(order.items).
func (l *Linter) propagateSampledMember(b *graph.Block, to graph.Ref, n *expr.Node) {
	if n.Op != expr.OpCall || n.Name != "json" || n.Args[0].Path == nil || n.Args[0].Args[0].Op != expr.OpField {
		return
	}
	part := n.Args[0]
	prefix, listPaths := strings.Join(slicesx.Without(part.Path, isIndex), "/")+"/", map[string]bool{}
	column := l.sampled[graph.Ref{Block: b.Inputs[0].Block.Name, Field: part.Args[0].Name}]
	for path, hasText := range column.listPaths {
		if subpath, ok := strings.CutPrefix(path+"/", prefix); ok && (subpath != "" || !isIndex(part.Path[len(part.Path)-1])) {
			listPaths[strings.TrimSuffix(subpath, "/")] = hasText
		}
	}
	if len(listPaths) > 0 {
		l.sampled[to] = sampledJSON{listPaths: listPaths, keepsJSON: column.keepsJSON}
	}
}

// explodedSample returns the sample information for the elements of an exploded column. It warns if the column
// contains no lists.
func (l *Linter) explodedSample(b *graph.Block, column sampledJSON) sampledJSON {
	if name := b.Step.Fields[0]; column.noLists {
		l.Diags.AddAt(lang.CodeType, b, "no sampled value of %q is a list, so step %q passes the values through unchanged", name, b.Name).Warn().
			WithHint("derive values(%s) to get the values of an object, or json(%[1]s.NAME) to get a nested list; for XML, use lists= on @source to read an element as a list", name)
	}
	listPaths, keepsJSON := maps.Clone(column.listPaths), column.keepsJSON || b.Step.SQL
	if _, nested := listPaths[infer.InnerLists("")]; nested {
		delete(listPaths, infer.InnerLists(""))
		return sampledJSON{listPaths: listPaths, keepsJSON: keepsJSON}
	}
	delete(listPaths, "")
	return sampledJSON{listPaths: listPaths, hasStrings: column.listPaths[""], keepsJSON: keepsJSON}
}

// checkQuotedColumns reports an error if a cast or a sink converts an exploded JSON column to text, because its strings then
// keep their quotes.
func (l *Linter) checkQuotedColumns(b *graph.Block) {
	for _, f := range b.InSchema.Fields {
		printed := b.Kind == plan.KindSink && (b.Format == "csv" || b.Format == "xlsx") || b.Properties().Exprs == operator.ExprsCast &&
			slices.ContainsFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == f.Name && e.Type == "string" })
		if printed && f.Type == "json" && slices.ContainsFunc(b.Inputs, func(in *graph.Stream) bool {
			return l.sampled[graph.Ref{Block: in.Block.Name, Field: f.Name}].hasUnwantedQuotes()
		}) {
			l.reportQuotes(b.Pos, b.Width(), f.Name)
		}
	}
}

// checkQuotedText is like checkQuotedColumns, but for the string function.
func (l *Linter) checkQuotedText(e Expr) {
	e.Node.Walk(func(n *expr.Node) {
		if n.Op == expr.OpCall && n.Name == "string" && n.Args[0].Op == expr.OpField && n.Args[0].Type == "json" && l.sampled[graph.Ref{Block: e.Stream, Field: n.Args[0].Name}].hasUnwantedQuotes() {
			l.reportQuotes(e.Pos, e.Width, n.Args[0].Name)
		}
	})
}

func (l *Linter) reportQuotes(at plan.Pos, width int, column string) {
	l.Diags.Add(lang.CodeType, at, width, "column %q is JSON, so its strings keep their quotes here", column).
		WithHint(`derive get(%s, '') to get the text without quotes; to keep the JSON text, declare the source's column as types=["COLUMN=json"]`, column)
}

// checkMemberOfList reports item.sku when item is a list. Such an access works only if the list has exactly one
// element.
func (l *Linter) checkMemberOfList(e Expr) {
	e.Node.Walk(func(n *expr.Node) {
		if n.Path == nil || n.Args[0].Op != expr.OpField {
			return
		}
		if m, ok := n.Member(e.In.Fields); ok && m.Unknown != "" { // CheckExpr has reported it.
			return
		}
		column := n.Args[0].Name
		paths := l.sampled[graph.Ref{Block: e.Stream, Field: column}].listPaths
		var keys []string // the path so far, without list indexes
		indexes := 0      // number of list indexes since the last key
		for i, key := range n.Path {
			if isIndex(key) {
				indexes++
				continue
			}
			path, levels := strings.Join(keys, "/"), -indexes
			for _, list := range []string{path, infer.InnerLists(path)} {
				if _, ok := paths[list]; ok {
					levels++
				}
			}
			if levels > 0 {
				l.Diags.Add(lang.CodeType, e.Pos, e.Width, "%s.%s is null in rows where %[1]s is a list with several elements", memberText(column, n.Path[:i]), key).
					WithHint("%s", elementsHint(n, i, levels))
				return
			}
			indexes = 0
			keys = append(keys, key)
		}
	})
}

// elementsHint returns a hint on how to access the elements of a list. The list is at member.Path[:depth]. levels is
// the nesting depth of the list, such as 2 for a list of lists.
func elementsHint(member *expr.Node, depth, levels int) string {
	list := memberText(member.Args[0].Name, member.Path[:depth])
	explode := fmt.Sprintf(`@step("explode", field=%q)`, list)
	if depth > 0 { // explode accepts only a column name
		explode = fmt.Sprintf(`@step("derive", NAME="json(%s)") and then @step("explode", field=NAME)`, list)
	}
	if levels > 1 {
		explode += ", once for each level of nesting"
	}
	return fmt.Sprintf("select one element with %s, or produce one row per element with %s", memberText(list+strings.Repeat("[0]", levels), member.Path[depth:]), explode)
}

// memberText formats a member path in expression syntax.
func memberText(text string, path []string) string {
	for _, key := range path {
		switch {
		case isIndex(key):
			text += "[" + key + "]"
		case token.IsIdentifier(key):
			text += "." + key
		default:
			text += "['" + key + "']"
		}
	}
	return text
}

func isIndex(key string) bool {
	_, err := strconv.Atoi(key)
	return err == nil
}
