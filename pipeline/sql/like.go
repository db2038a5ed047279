package sql

import (
	"regexp"
	resyntax "regexp/syntax"
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// patternTest binds LIKE, ILIKE or SIMILAR TO.
func (e *exprBinder) patternTest(n *syntax.Match) *logical.Expr {
	at := n.Pos()
	value, pattern := e.bind(n.X), e.bind(n.Pattern)
	if n.Op != "similar" {
		e.differsIf(n.Escape == nil && strings.Contains(pattern.Literal, `\`), likeEscape, at)
		return matchOperator(at, n.Op, value, pattern, e.bindOr(n.Escape, e.defaultEscape(at)))
	}
	if e.Postgres {
		translated := call(at, registry.SimilarPattern, pattern, e.bindOr(n.Escape, e.defaultEscape(at)))
		return scalarCall(at, "regexp_matches", []*logical.Expr{value, translated, textLiteral("s", at)})
	}
	// SIMILAR TO takes a regular expression in DuckDB. In PostgreSQL, % is a wildcard.
	if n.Escape != nil || strings.Contains(pattern.Literal, "%") {
		refuse(at, "write a regular expression, with .* for any text, or use LIKE", "SIMILAR TO with %% or ESCAPE")
	}
	e.differsIf(strings.ContainsAny(pattern.Literal, "_."), similarTo, at)
	return scalarCall(at, "regexp_full_match", []*logical.Expr{value, pattern})
}

// matchOperator binds ~, and ~~ which is LIKE. A ! before the operator negates it, and a * after it ignores case.
func matchOperator(at offset, operator string, value, pattern, escape *logical.Expr) *logical.Expr {
	if nativeName(value.Type) == "citext" && !strings.HasSuffix(operator, "*") {
		operator += "*"
	}
	args := accept([]*logical.Expr{value, pattern, escape}, types.Text, types.Text, types.Text)
	if args == nil {
		mismatch(at, "matching a pattern", value, pattern)
	}
	operator, negated := strings.CutPrefix(operator, "!")
	switch operator {
	case "~":
		return negatedIf(negated, regexpFunction(at, "regexp_matches", args[:2]))
	case "~*":
		return negatedIf(negated, regexpFunction(at, "regexp_matches", append(args[:2], textLiteral("i", at))))
	}
	return negatedIf(negated, like(at, args[0], args[1], args[2], operator == "~~*"))
}

// regexpParams holds the parameters of the functions of regular expressions. A text with options may follow them.
var regexpParams = map[string][]types.Type{
	"regexp_matches":        {types.Text, types.Text},
	"regexp_full_match":     {types.Text, types.Text},
	"regexp_split_to_array": {types.Text, types.Text},
	"regexp_replace":        {types.Text, types.Text, types.Text},
	"regexp_extract":        {types.Text, types.Text, types.Int64},
	"regexp_extract_all":    {types.Text, types.Text, types.Int64},
}

// accept gives nulls the types of their parameters, which are texts or integers. It returns nil if the arguments do not fit.
func accept(args []*logical.Expr, params ...types.Type) (accepted []*logical.Expr) {
	if len(args) != len(params) {
		return nil
	}
	for i, a := range args {
		if a.Type == types.Null {
			a = null(params[i], a.At)
		}
		if logical.IsText(a.Type) != logical.IsText(params[i]) || logical.IsInteger(a.Type) != logical.IsInteger(params[i]) {
			return nil
		}
		accepted = append(accepted, a)
	}
	return accepted
}

func (b *binder) defaultEscape(at offset) *logical.Expr {
	if b.Postgres {
		return textLiteral(`\`, at)
	}
	return textLiteral("", at)
}

// regexpFunction binds a function of regular expressions. It returns nil for any other call.
func regexpFunction(at offset, name string, args []*logical.Expr) *logical.Expr {
	params, options := regexpParams[name], textLiteral("", at)
	if strings.HasPrefix(name, "regexp_extract") && len(args) == 2 {
		args = append(args, logical.IntLiteral(0, at))
	} else if len(args) == len(params)+1 {
		args, options = args[:len(params)], args[len(params)]
	}
	if args = accept(args, params...); len(args) == 0 {
		return nil
	}
	flags := options.Literal
	if name == "regexp_replace" {
		flags, args = strings.ReplaceAll(flags, "g", ""), append(args, boolLiteral(strings.Contains(flags, "g"), at))
	}
	if options.Op != logical.OpText || strings.Trim(flags, "cis") != "" {
		refuse(options.At, "write a literal with the letters c, i and s, and g for regexp_replace", "this option of %s", name)
	}
	before, after := strings.NewReplacer("c", "(?-i)", "i", "(?i)", "s", "(?s)").Replace(flags), ""
	if name == "regexp_full_match" {
		name, before, after = "regexp_matches", before+"^(?:", ")$"
	}
	if pattern := args[1]; pattern.Op != logical.OpText {
		args[1] = callAs(at, "$enclose", types.Text, textLiteral(before, at), pattern, textLiteral(after, at))
	} else if _, err := regexp.Compile(pattern.Literal); err != nil {
		fail(pattern.At, "the syntax is that of RE2", "%v", err)
	} else {
		args[1] = textLiteral(before+pattern.Literal+after, pattern.At)
	}
	switch {
	case name == "regexp_matches" && args[1].Op == logical.OpText:
		return call(at, "$matches", args...)
	case name == "regexp_matches":
		return callAs(at, "$"+name, types.Boolean, args...)
	case name == "regexp_extract_all" || name == "regexp_split_to_array":
		return fromJSON(callAs(at, "$"+name, types.JSON, args...), logical.ListOf(types.Text))
	}
	return callAs(at, "$"+name, types.Text, args...)
}

// firstMatch is substring(text FROM pattern): the first group of the first match, or all of it if there is no group.
func firstMatch(at offset, text, pattern *logical.Expr) *logical.Expr {
	if pattern.Op != logical.OpText {
		refuse(pattern.At, "use regexp_extract(text, pattern, group)", "substring with a computed pattern")
	}
	re, err := resyntax.Parse(pattern.Literal, resyntax.Perl)
	if err != nil {
		fail(pattern.At, "the syntax is that of RE2", "%v", err)
	}
	// regexp_extract cannot tell an empty group from one that took no part in the match, which must be null.
	isFirst := func(part *resyntax.Regexp) bool { return part.Cap == 1 }
	if re.MaxCap() > 0 && !isFirst(re) && (re.Op != resyntax.OpConcat || !slices.ContainsFunc(re.Sub, isFirst)) {
		refuse(pattern.At, "write (?:…) for a group that is not the result, or use regexp_extract", "substring with an optional or repeated first group")
	}
	match := regexpFunction(at, "regexp_extract", []*logical.Expr{text, pattern, logical.IntLiteral(int64(min(re.MaxCap(), 1)), at), textLiteral("s", at)})
	if match == nil {
		mismatch(at, "function substring", text, pattern)
	}
	return choose(regexpFunction(at, "regexp_matches", []*logical.Expr{text, pattern, textLiteral("s", at)}), match, null(types.Text, at))
}

// like is LIKE or ILIKE. A literal pattern becomes the cheapest test that is equivalent.
func like(at offset, value, pattern, escape *logical.Expr, ignoreCase bool) *logical.Expr {
	fold, foldValue := func(text string) string { return text }, func(s *logical.Expr) *logical.Expr { return s }
	if ignoreCase {
		fold, foldValue = strings.ToLower, func(s *logical.Expr) *logical.Expr { return call(at, "lower", s) }
	}
	switch value = foldValue(value); {
	case pattern.Op != logical.OpText || escape.Op != logical.OpText:
		return callAs(at, "$like", types.Boolean, value, foldValue(pattern), foldValue(escape))
	case len([]rune(escape.Literal)) > 1:
		fail(escape.At, "use one character", "the escape is too long")
	}
	// The pattern consists of texts between the percent signs.
	texts, regex, escaped, hasUnderscore := []string{""}, "", false, false
	for _, r := range pattern.Literal {
		switch c := string(r); {
		case !escaped && c == escape.Literal:
			escaped = true
		case !escaped && c == "%":
			texts, regex = append(texts, ""), regex+".*"
		case !escaped && c == "_":
			regex, hasUnderscore = regex+".", true
		default:
			texts[len(texts)-1] += fold(c)
			regex, escaped = regex+regexp.QuoteMeta(fold(c)), false
		}
	}
	if escaped {
		fail(pattern.At, "double the escape character to match it", "the pattern ends with its escape character")
	}
	test := func(operator, text string) *logical.Expr {
		return call(at, operator, value, textLiteral(text, at))
	}
	switch {
	case hasUnderscore:
	case len(texts) == 1:
		return test("=", texts[0])
	case len(texts) == 2 && texts[1] == "":
		return test("starts_with", texts[0])
	case len(texts) == 2 && texts[0] == "":
		return test("ends_with", texts[1])
	case len(texts) == 3 && texts[0] == "" && texts[2] == "":
		return test("contains", texts[1])
	}
	// A search that is not anchored lets the engine skip ahead to the first text.
	if regex = "^" + regex; texts[0] == "" {
		regex = strings.TrimPrefix(regex, "^.*")
	}
	if strings.HasSuffix(regex, ".*") && !strings.HasSuffix(regex, `\.*`) {
		return test("$matches", "(?s)"+strings.TrimSuffix(regex, ".*"))
	}
	return test("$matches", "(?s)"+regex+"$")
}
