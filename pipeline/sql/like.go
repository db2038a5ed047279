package sql

import (
	"regexp"
	resyntax "regexp/syntax"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/sql/syntax"
)

// patternTest binds LIKE, ILIKE or SIMILAR TO.
func (e *exprBinder) patternTest(n *syntax.Match) *scalar {
	at := n.Pos()
	value, pattern := e.bind(n.X), e.bind(n.Pattern)
	if n.Op != "similar" {
		e.differsIf(n.Escape == nil && strings.Contains(pattern.literal, `\`), likeEscape, at)
		return matchOperator(at, n.Op, value, pattern, e.bindOr(n.Escape, textLiteral("", at)))
	}
	// SIMILAR TO takes a regular expression in DuckDB. In PostgreSQL, % is a wildcard.
	if n.Escape != nil || strings.Contains(pattern.literal, "%") {
		refuse(at, "write a regular expression, with .* for any text, or use LIKE", "SIMILAR TO with %% or ESCAPE")
	}
	e.differsIf(strings.ContainsAny(pattern.literal, "_."), similarTo, at)
	return scalarCall(at, "regexp_full_match", []*scalar{value, pattern})
}

// matchOperator binds ~, and ~~ which is LIKE. A ! before the operator negates it, and a * after it ignores case.
func matchOperator(at offset, operator string, value, pattern, escape *scalar) *scalar {
	if value.typ.native == "citext" && !strings.HasSuffix(operator, "*") {
		operator += "*"
	}
	args := overload{params: "ttt"}.accept([]*scalar{enumAsText(value), pattern, escape}, false)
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
var regexpParams = map[string]string{
	"regexp_matches": "tt", "regexp_full_match": "tt", "regexp_replace": "ttt", "regexp_extract": "tti", "regexp_extract_all": "tti", "regexp_split_to_array": "tt",
}

// regexpFunction binds a function of regular expressions. It returns nil for any other call.
func regexpFunction(at offset, name string, args []*scalar) *scalar {
	params, options := regexpParams[name], textLiteral("", at)
	if params == "tti" && len(args) == 2 {
		args = append(args, intLiteral(0, at))
	} else if len(args) == len(params)+1 {
		args, options = args[:len(params)], args[len(params)]
	}
	if args = (overload{params: params}).accept(args, false); len(args) == 0 {
		return nil
	}
	flags := options.literal
	if name == "regexp_replace" {
		flags, args = strings.ReplaceAll(flags, "g", ""), append(args, boolLiteral(strings.Contains(flags, "g"), at))
	}
	if options.op != opText || strings.Trim(flags, "cis") != "" {
		refuse(options.at, "write a literal with the letters c, i and s, and g for regexp_replace", "this option of %s", name)
	}
	before, after := strings.NewReplacer("c", "(?-i)", "i", "(?i)", "s", "(?s)").Replace(flags), ""
	if name == "regexp_full_match" {
		name, before, after = "regexp_matches", before+"^(?:", ")$"
	}
	if pattern := args[1]; pattern.op != opText {
		args[1] = call(at, name, "("+quoted(before)+" + {0} + "+quoted(after)+")", pattern)
	} else if _, err := regexp.Compile(pattern.literal); err != nil {
		fail(pattern.at, "the syntax is that of RE2", "%v", err)
	} else {
		args[1] = textLiteral(before+pattern.literal+after, pattern.at)
	}
	if name == "regexp_matches" && args[1].op == opText {
		return call(at, name, "({0} matches {1})", args...)
	}
	s := callAll(at, name, args)
	if s.typ == jsonType {
		return fromJSON(s, listOf(textType))
	}
	return s
}

// firstMatch is substring(text FROM pattern): the first group of the first match, or all of it if there is no group.
func firstMatch(at offset, text, pattern *scalar) *scalar {
	if pattern.op != opText {
		refuse(pattern.at, "use regexp_extract(text, pattern, group)", "substring with a computed pattern")
	}
	re, err := resyntax.Parse(pattern.literal, resyntax.Perl)
	if err != nil {
		fail(pattern.at, "the syntax is that of RE2", "%v", err)
	}
	// regexp_extract cannot tell an empty group from one that took no part in the match, which must be null.
	isFirst := func(part *resyntax.Regexp) bool { return part.Cap == 1 }
	if re.MaxCap() > 0 && !isFirst(re) && (re.Op != resyntax.OpConcat || !slices.ContainsFunc(re.Sub, isFirst)) {
		refuse(pattern.at, "write (?:…) for a group that is not the result, or use regexp_extract", "substring with an optional or repeated first group")
	}
	match := regexpFunction(at, "regexp_extract", []*scalar{text, pattern, intLiteral(int64(min(re.MaxCap(), 1)), at), textLiteral("s", at)})
	if match == nil {
		mismatch(at, "function substring", text, pattern)
	}
	return choose(regexpFunction(at, "regexp_matches", []*scalar{text, pattern, textLiteral("s", at)}), match, null(textType, at))
}

// like is LIKE or ILIKE. A literal pattern becomes the cheapest test that is equivalent.
func like(at offset, value, pattern, escape *scalar, ignoreCase bool) *scalar {
	fold, foldValue := func(text string) string { return text }, func(s *scalar) *scalar { return s }
	if ignoreCase {
		fold, foldValue = strings.ToLower, func(s *scalar) *scalar { return call(at, "ILIKE", "lower({0})", s) }
	}
	switch value = foldValue(value); {
	case pattern.op != opText || escape.op != opText:
		return callAll(at, "like", []*scalar{value, foldValue(pattern), foldValue(escape)})
	case len([]rune(escape.literal)) > 1:
		fail(escape.at, "use one character", "the escape is too long")
	}
	// The pattern consists of texts between the percent signs.
	texts, regex, escaped, hasUnderscore := []string{""}, "", false, false
	for _, r := range pattern.literal {
		switch c := string(r); {
		case !escaped && c == escape.literal:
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
		fail(pattern.at, "double the escape character to match it", "the pattern ends with its escape character")
	}
	test := func(operator, text string) *scalar {
		return call(at, "LIKE", "({0} "+operator+" {1})", value, textLiteral(text, at))
	}
	switch {
	case hasUnderscore:
	case len(texts) == 1:
		return test("==", texts[0])
	case len(texts) == 2 && texts[1] == "":
		return test("startsWith", texts[0])
	case len(texts) == 2 && texts[0] == "":
		return test("endsWith", texts[1])
	case len(texts) == 3 && texts[0] == "" && texts[2] == "":
		return test("contains", texts[1])
	}
	// A search that is not anchored lets the engine skip ahead to the first text.
	if regex = "^" + regex; texts[0] == "" {
		regex = strings.TrimPrefix(regex, "^.*")
	}
	if strings.HasSuffix(regex, ".*") && !strings.HasSuffix(regex, `\.*`) {
		return test("matches", "(?s)"+strings.TrimSuffix(regex, ".*"))
	}
	return test("matches", "(?s)"+regex+"$")
}
