package compile

import (
	"cmp"
	"errors"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/expr-lang/expr/ast"
	"github.com/expr-lang/expr/file"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/lint"
	"github.com/runink/runink/pipeline/compile/numeric"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// checkExpr type-checks the expression in v against the fields of a stream. want is the required plan type, or ""
// for any type. The result may be nullable only if want is "". It reports every unknown name and returns nil after
// an error. If in is nil because the stream's schema is unknown, it checks only the parameters.
func (s *scenario) checkExpr(v lang.Value, in *graph.Schema, stream, want string) *operator.Expr {
	src, text, ok := s.Params.Substitute(s.Diags, v)
	if in == nil || !ok && src == "" {
		return nil
	}
	if text == "" {
		s.Diags.AddAt(lang.CodeExpr, v, "empty expression").WithHint("write a condition or value that uses the row's fields, such as delay > 15")
		return nil
	}
	if !ok {
		s.checkFieldsExist(v, 0, src, in, stream)
		return nil
	}
	n := s.parseExpr(v, 0, src, in, stream)
	if n == nil {
		return nil
	}
	s.linter.WarnOfDateAsTime(v, n, in)
	e := &operator.Expr{Text: text, Reads: n.Fields(), Copies: n.Op == expr.OpField && n.Nullable, KeepsExact: n.KeepExact()}
	e.Field = plan.Field{Type: n.PlanType(), Layout: n.Layout(), Stored: graph.StoredOf(n, in), Nullable: want == "" && n.ReturnsNull(), NullElements: n.HasNullElements()}
	if n.Field != nil {
		e.Field.Type = n.Field.Type
	} else if n.HasDecimalProduct() {
		e.Field.Type = plan.Widened(e.Field.Type)
	}
	if want != "" && e.Field.Type != want {
		s.Diags.AddAtText(lang.CodeExpr, v, "expression is %s, but must be %s", rule.Article(e.Field.Type), rule.Article(want)).
			WithHint("add a comparison, for example %s > 0", text)
		return nil
	}
	e.CanFail = n.CanFail(e.Field.Nullable)
	if s.nulls == plan.NullsSQL {
		e.Field.Nullable, e.CanFail = want == "" && expr.PropagateNulls(n).Nullable, n.FailsOnValues()
		s.usesSQLNulls = s.usesSQLNulls || n.HasNullOperand() || n.Nullable
	}
	return e
}

// parseExpr parses and checks the expression src, which starts at the given byte offset in v's text. It returns nil
// after an error.
func (s *scenario) parseExpr(v lang.Value, offset int, src string, in *graph.Schema, stream string) *expr.Node {
	if !s.checkFieldsExist(v, offset, src, in, stream) {
		return nil
	}
	n, err := expr.Parse(src, in.Fields, s.Params.List)
	if err != nil {
		s.reportExprError(v, offset, src, err)
		return nil
	}
	e := lint.Expr{Node: n, Stream: stream, In: in, Pos: v.At(offset), Width: len(src)}
	s.linter.CheckExpr(e, src)
	s.dependsOnScale = s.dependsOnScale || numeric.DependsOnScale(n)
	return n
}

// checkFieldsExist reports whether the stream has every field that an expression references, and adds a diagnostic
// for each missing field. src starts at the given byte offset in v's text.
func (s *scenario) checkFieldsExist(v lang.Value, offset int, src string, in *graph.Schema, stream string) bool {
	tree, err := expr.Tree(src, in.Fields)
	if err != nil {
		s.reportExprError(v, offset, src, err)
		return false
	}
	var names graph.Identifiers
	ast.Walk(&tree.Node, &names)
	ok := true
	for _, id := range names {
		if strings.HasPrefix(id.Value, "$") || in.Field(id.Value) != nil { // Params.Substitute has already checked the parameters
			continue
		}
		d := s.Diags.Add(lang.CodeField, v.At(offset+byteOffset(src, id.Location().From)), len(id.Value),
			"unknown field %q in stream %q", id.Value, stream)
		in.AddFieldsNote(d)
		if hint := quotedColumnHint(in, src, id.Value); hint != "" {
			d.WithHint("%s", hint)
		} else {
			d.WithHint("%s", lang.SuggestName(id.Value, "use one of these fields, or write ${name} for a parameter", in.Names))
		}
		ok = false
	}
	return ok
}

// quotedColumnHint suggests backquotes if the unknown identifier name is a fragment of an unquoted column name in
// src. Otherwise it returns "". For example, the column name "Power in kW" needs backquotes because "in" is an
// operator.
func quotedColumnHint(in *graph.Schema, src, name string) string {
	for _, f := range in.Fields {
		if f.Name != name && strings.Contains(f.Name, name) && strings.Contains(src, f.Name) {
			return "put the column name in backquotes: `" + strings.ReplaceAll(f.Name, "`", "``") + "`"
		}
	}
	return ""
}

// sqlFunctionHints maps function names from SQL and other tools to their equivalents in expressions.
var sqlFunctionHints = map[string]string{
	"length": "len(text)", "char_length": "len(text)", "lcase": "lower(text)", "ucase": "upper(text)",
	"split": "splitPart(text, separator, n)", "split_part": "splitPart(text, separator, n)",
	"substr": "substring(text, start, length)", "mid": "substring(text, start, length)",
	"lpad": "padLeft(text, width, with)", "rpad": "padRight(text, width, with)",
	"instr": "indexOf(text, part)", "position": "indexOf(text, part)", "strpos": "indexOf(text, part)", "concat": "a + b",
	"regexp_extract": "extract(text, pattern)", "regexp_replace": "replacePattern(text, pattern, new)", "regexp_matches": "text matches pattern",
	"trunc": "truncate(time, unit), or int(x) for a number", "date_trunc": "truncate(time, unit)",
	"strftime": "format(time, layout)", "to_char": "format(time, layout)", "date_format": "format(time, layout)",
	"strptime": "time(text, layout)", "to_date": "date(text)", "to_timestamp": "time(text, layout)", "timestamp": "time(text)",
	"date_diff": "hours(a - b) / 24", "datediff": "hours(a - b) / 24", "dayofweek": "weekday(time)",
	"weekofyear": "week(time)", "isoyear": "weekYear(time)", "from_unixtime": "fromUnix(seconds)", "epoch": "toUnix(time)", "unix_timestamp": "toUnix(time)",
	"nvl": "coalesce(a, b)", "ifnull": "coalesce(a, b)", "nullif": "a == b ? nil : a", "try_cast": "tryInt, tryFloat, tryTime or tryDuration",
	"ln": "log(x)", "pow": "a ** b", "power": "a ** b", "ceiling": "ceil(x)", "mod": "a % b",
}

// sqlOperatorHints maps SQL operators and keywords to their equivalents in expressions.
var sqlOperatorHints = map[string]string{
	"=": "a == b", ">": "a != b", "like": `text contains "part", text startsWith "part" or text matches "pattern"`, "ilike": `lower(text) contains "part"`,
	"is": "a == nil or a != nil", "between": "a >= low and a <= high", "in": `a in ["b", "c"]`, "and": "a and b", "or": "a or b", "not": "not (a)", "xor": "a != b",
}

// unexpectedToken extracts the token from the parser's "unexpected token" error.
var unexpectedToken = regexp.MustCompile(`^unexpected token \w+\("(.+?)"\)`)

// reportExprError reports an error in an expression at the column where it occurs. src starts at the given byte
// offset in v's text.
func (s *scenario) reportExprError(v lang.Value, offset int, src string, err error) {
	from, to := 0, 0
	msg := err.Error()
	if fe, ok := errors.AsType[*file.Error](err); ok {
		from, to, msg = fe.From, fe.To, fe.Message
	} else if pe, ok := errors.AsType[*expr.PositionError](err); ok {
		from, to, msg = pe.From, pe.To, pe.Error()
	}
	start := byteOffset(src, from)
	width := byteOffset(src, to) - start
	start = min(offset+start, max(len(v.Text)-1, 0))
	if feature, ok := errors.AsType[expr.UnsupportedError](err); ok {
		s.notImplemented(v.At(start), width, "%s in an expression", string(feature))
		return
	}
	hint := "see docs/pipelines/expressions.md for the operators and functions"
	if name, ok := errors.AsType[expr.FunctionError](err); ok {
		var names []string
		for _, f := range expr.Functions() {
			names = append(names, f.Name())
		}
		hint = cmp.Or(lang.DidYouMean(string(name), names), hint)
		if equivalent := sqlFunctionHints[strings.ToLower(string(name))]; equivalent != "" {
			hint = "write " + equivalent
		}
	}
	if t := unexpectedToken.FindStringSubmatch(msg); t != nil && sqlOperatorHints[strings.ToLower(t[1])] != "" {
		hint = "write " + sqlOperatorHints[strings.ToLower(t[1])]
	}
	s.Diags.Add(lang.CodeExpr, v.At(start), width, "expression: %s", msg).WithHint("%s", hint)
}

// byteOffset converts a rune offset in s to a byte offset.
func byteOffset(s string, runes int) int {
	off := 0
	for ; runes > 0 && off < len(s); runes-- {
		_, n := utf8.DecodeRuneInString(s[off:])
		off += n
	}
	return off
}
