package sql

import (
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	pg "github.com/sqlc-dev/oliphant"
	"github.com/sqlc-dev/oliphant/parser"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Limits on a query.
const (
	MaxBytes = 1 << 20
	// maxDepth limits the nesting of brackets and of CASE. maxQueryDepth limits that of subqueries, because the parser's
	// time can double with each level.
	maxDepth      = 100
	maxQueryDepth = 12
	// maxParts limits the operators of one expression, and the tables and subqueries of a query after its common table
	// expressions have been expanded.
	maxParts     = 10_000
	maxRelations = 2_000
	// maxTokens bounds the recursion over chains of operators, which need no brackets.
	maxTokens = 100_000
)

var paramPattern = regexp.MustCompile(`^\$\{([A-Za-z_]\w*)\}`)

// parse returns the only statement of a text, the names of its parameters by their offsets, and its JOIN keywords.
func parse(text string) (*pg.SelectStmt, map[offset]string, []joinWord) {
	if len(text) > MaxBytes {
		fail(0, "put long lists of values in a file, and join it", "the query has %d bytes, but the limit is %d", len(text), MaxBytes)
	}
	if at := strings.IndexByte(text, 0); at >= 0 || !utf8.ValidString(text) {
		fail(offset(at), "save the query as UTF-8", "the query is not valid text")
	}
	text, params := replaceParams(text)
	scanned, err := pg.Scan(text)
	if err != nil {
		syntaxError(text, err)
	}
	checkTokens(text, scanned.Tokens)
	text, joins := extractJoinWords(text, scanned.Tokens)
	tree, err := parseWith(respell(text, scanned.Tokens, params), listInsertions(text, scanned.Tokens))
	if err != nil {
		syntaxError(text, err)
	}
	switch {
	case len(tree.Stmts) == 0:
		fail(0, "write a query, such as SELECT * FROM orders", "the query is empty")
	case len(tree.Stmts) > 1:
		fail(tree.Stmts[1].StmtLocation, "use WITH to name intermediate results", "there is more than one statement")
	case tree.Stmts[0].Stmt.GetSelectStmt() == nil:
		refuse(tree.Stmts[0].StmtLocation, "start with SELECT, WITH or VALUES; a sink writes the result", "a statement that is not a query")
	}
	return tree.Stmts[0].Stmt.GetSelectStmt(), params, joins
}

// replaceParams replaces each ${name} outside strings and comments with $1, padded to the same length.
func replaceParams(text string) (string, map[offset]string) {
	if !strings.Contains(text, "${") {
		return text, map[offset]string{}
	}
	// The scanner does not accept the syntax, so it scans a copy in which every candidate has been replaced.
	candidates, names := []byte(text), map[offset]string{}
	replace := func(b []byte, at int, name string) { copy(b[at:], "$1"+strings.Repeat(" ", len(name)+1)) }
	for at := range len(text) {
		if text[at] != '$' {
			continue
		}
		if m := paramPattern.FindStringSubmatch(text[at:]); m != nil {
			replace(candidates, at, m[1])
			names[offset(at)] = m[1]
		}
	}
	scanned, err := pg.Scan(string(candidates))
	if err != nil {
		syntaxError(string(candidates), err)
	}
	replaced, params := []byte(text), map[offset]string{}
	for _, t := range scanned.Tokens {
		if name, ok := names[t.Start]; ok {
			replace(replaced, int(t.Start), name)
			params[t.Start] = name
		}
	}
	return string(replaced), params
}

const (
	// tryCastWord marks the offset of a TRY_CAST among those of the parameters.
	tryCastWord = "TRY CAST"
	// allColumns is the name that stands for ALL in GROUP BY and ORDER BY.
	allColumns = "\x01"
)

// respell replaces some of DuckDB's syntax with PostgreSQL's. All offsets stay the same.
func respell(text string, tokens []*pg.ScanToken, params map[offset]string) string {
	out := []byte(text)
	word := func(i int) string {
		if i < 0 || i >= len(tokens) {
			return ""
		}
		return strings.ToLower(text[tokens[i].Start:tokens[i].End])
	}
	for i, t := range tokens {
		switch w := word(i); {
		case w == "try_cast" && word(i+1) == "(":
			params[t.Start] = tryCastWord
			copy(out[t.Start:], "cast    ")
		case isKeywordArgument(tokens, i):
			copy(out[t.Start:], w) // listInsertions quotes it.
		case w == "==":
			copy(out[t.Start:], "= ")
		case w == "all" && word(i-1) == "by":
			copy(out[t.Start:], `"`+allColumns+`"`)
		case w == "interval" && intervalUnits[strings.TrimSuffix(word(i+2), "s")] != interval{} && tokens[i+1].Token == pg.Token_ICONST:
			if room, literal := out[t.End:tokens[i+2].End], "'"+word(i+1)+word(i+2)+"'"; len(literal) <= len(room) {
				copy(room, literal+strings.Repeat(" ", len(room)))
			}
		}
	}
	return string(out)
}

// isKeywordArgument reports whether a token is a keyword that names an argument, as in table => 'orders'.
func isKeywordArgument(tokens []*pg.ScanToken, i int) bool {
	return tokens[i].KeywordKind != pg.KeywordKind_NO_KEYWORD && i+1 < len(tokens) &&
		(tokens[i+1].Token == pg.Token_EQUALS_GREATER || tokens[i+1].Token == pg.Token_COLON_EQUALS)
}

// insertion is ASCII text that the parser needs at an offset of the query.
type insertion struct {
	at   offset
	text string
}

// listInsertions turns DuckDB's [1, 2] into ARRAY[1, 2], and its f(x)[1] and f(x).a into (f(x))[1] and (f(x)).a. It also
// quotes the keywords that name arguments.
func listInsertions(text string, tokens []*pg.ScanToken) (all []insertion) {
	var open []*pg.ScanToken // the token before each open bracket
	for i := 1; i+2 < len(tokens); i++ {
		before, t := tokens[i-1], tokens[i]
		if isKeywordArgument(tokens, i) {
			all = append(all, insertion{t.Start, `"`}, insertion{t.End, `"`})
		}
		switch last := len(open) - 1; text[t.Start:t.End] {
		case "(":
			open = append(open, before)
		case ")":
			next := text[tokens[i+1].Start:tokens[i+1].End]
			if last >= 0 && open[last].Token == pg.Token_IDENT && (next == "[" || next == ".") && text[tokens[i+2].Start] != ']' {
				all = append(all, insertion{open[last].Start, "("}, insertion{t.End, ")"})
			}
			open = open[:max(last, 0)]
		case "[":
			if before.KeywordKind == pg.KeywordKind_RESERVED_KEYWORD && before.Token != pg.Token_ARRAY && text[max(before.Start-1, 0)] != '.' ||
				strings.IndexByte("(,[=<>|&@:", text[before.Start]) >= 0 {
				all = append(all, insertion{t.Start, " array"})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b insertion) int { return int(a.at - b.at) })
	return all
}

// parseWith parses a text with some insertions. The positions in the tree, or in the error, refer to the text without them.
func parseWith(text string, insertions []insertion) (*pg.ParseResult, error) {
	if len(insertions) == 0 {
		return parseText(text)
	}
	var (
		full    []byte
		origins []offset // for each byte of full
	)
	for at := range offset(len(text)) {
		for ; len(insertions) > 0 && insertions[0].at == at; insertions = insertions[1:] {
			full = append(full, insertions[0].text...)
		}
		for full = append(full, text[at]); len(origins) < len(full); {
			origins = append(origins, at)
		}
	}
	origins = append(origins, offset(len(text)))
	tree, err := parseText(string(full))
	if e, ok := errors.AsType[*parser.Error](err); ok {
		e.Cursorpos = 1 + utf8.RuneCountInString(text[:origins[errorOffset(string(full), e)]])
	} else if err == nil {
		relocate(tree.ProtoReflect(), origins)
	}
	return tree, err
}

// parseText is like pg.Parse, but finds the mistake in a subquery. The parser backs out of such a subquery, and blames
// its start.
func parseText(text string) (*pg.ParseResult, error) {
	tree, err := pg.Parse(text)
	e, ok := errors.AsType[*parser.Error](err)
	if !ok {
		return tree, err
	}
	start := subqueryAround(text, offset(errorOffset(text, e)))
	if start == 0 {
		return nil, err
	}
	// A valid subquery fails at its closing bracket, and parses without it.
	rest := text[start:]
	_, restErr := parseText(rest)
	inner, ok := errors.AsType[*parser.Error](restErr)
	if !ok {
		return nil, err
	}
	at := errorOffset(rest, inner)
	if _, cutErr := pg.Parse(rest[:at]); cutErr == nil && strings.HasPrefix(rest[at:], ")") {
		return nil, err
	}
	if inner.Cursorpos += utf8.RuneCountInString(text[:start]); inner.Cursorpos < e.Cursorpos {
		return nil, err
	}
	return nil, restErr
}

// subqueryAround returns the start of the innermost bracketed query that contains an offset, or 0.
func subqueryAround(text string, at offset) offset {
	scanned, err := pg.Scan(text)
	if err != nil {
		return 0
	}
	starts, brackets, previous := []offset{0}, []offset{0}, "" // The lists have an entry for each open bracket.
	for _, t := range scanned.Tokens {
		word, last := strings.ToLower(text[t.Start:t.End]), len(starts)-1
		switch {
		case t.Token == pg.Token_SQL_COMMENT || t.Token == pg.Token_C_COMMENT:
			continue
		case t.Start > at && previous != "(":
			return starts[last]
		case word == "(":
			starts, brackets = append(starts, starts[last]), append(brackets[:last+1], t.End)
		case word == ")":
			starts = starts[:max(last, 1)]
		case previous == "(" && (word == "select" || word == "with" || word == "values"):
			starts[last] = t.Start
		case word == "union" || word == "intersect" || word == "except":
			starts[last] = brackets[last]
		}
		previous = word
	}
	return 0
}

func relocate(m protoreflect.Message, origins []offset) {
	for field, value := range m.Range {
		switch {
		case field.Message() != nil && field.IsList():
			for i := range value.List().Len() {
				relocate(value.List().Get(i).Message(), origins)
			}
		case field.Message() != nil:
			relocate(value.Message(), origins)
		case field.Kind() == protoreflect.Int32Kind && strings.HasSuffix(string(field.Name()), "location") && value.Int() > 0:
			m.Set(field, protoreflect.ValueOfInt32(origins[value.Int()]))
		}
	}
}

func checkTokens(text string, tokens []*pg.ScanToken) {
	if len(tokens) > maxTokens {
		fail(tokens[maxTokens].Start, "put long lists of values in a file, and join it", "the query has more than %d words and symbols", maxTokens)
	}
	var open []bool // by bracket: whether it contains a query
	queries := 0
	for k, t := range tokens {
		if isKeywordArgument(tokens, k) {
			continue
		}
		switch word := strings.ToLower(text[t.Start:t.End]); word {
		case "(", "[", "case":
			open = append(open, false)
		case ")", "]", "end":
			if n := len(open) - 1; n >= 0 {
				if open[n] {
					queries--
				}
				open = open[:n]
			}
		case "select", "values", "table":
			// All brackets directly before a query may belong to it, and the parser tries each of them.
			for i, rest := len(open)-1, strings.TrimSpace(text[:t.Start]); i >= 0 && !open[i]; i-- {
				open[i], queries = true, queries+1
				if rest = strings.TrimSpace(strings.TrimSuffix(rest, "(")); !strings.HasSuffix(rest, "(") {
					break
				}
			}
		}
		if len(open) > maxDepth || queries > maxQueryDepth {
			fail(t.Start, "use WITH to name parts of the query", "the query is nested too deeply: the limits are %d subqueries and %d brackets", maxQueryDepth, maxDepth)
		}
	}
}

// dialectHints explains syntax of other databases that PostgreSQL's grammar lacks. Each pattern is matched against the
// text around a syntax error.
var dialectHints = []struct {
	pattern, hint string
}{
	{`\bqualify\b`, "compute the window function in a subquery, and filter it with WHERE"},
	{`\*\s+(exclude|replace|except)\b`, "list the columns"},
	{`\binterval\s*[-(]`, "multiply an interval, as in n * INTERVAL '1 day'"},
	{`[)\]][.\[]`, "put brackets around a value before you select a part of it, as in (coalesce(a, b))[1]"},
	{`\{\s*'?\w+'?\s*:`, "write a struct as struct_pack(a := 1)"},
	{`\b(ignore|respect)\s+nulls\b`, "window functions always include nulls"},
	{`\b(from|join)\s+'`, "write read('file') to read a file"},
	{"`", `quote a name with "`},
	{`\btop\s+\d`, "use LIMIT"},
}

// errorOffset converts the position of an error, which counts characters from 1.
func errorOffset(text string, e *parser.Error) int {
	return len(string([]rune(text)[:min(max(e.Cursorpos-1, 0), utf8.RuneCountInString(text))]))
}

func syntaxError(text string, err error) {
	at, hint := 0, "the grammar is PostgreSQL's"
	if e, ok := errors.AsType[*parser.Error](err); ok {
		at = errorOffset(text, e)
	}
	const window = 40
	around := text[max(at-window, 0):min(at+window, len(text))]
	for _, h := range dialectHints {
		if regexp.MustCompile(`(?i)` + h.pattern).MatchString(around) {
			hint = h.hint
			break
		}
	}
	fail(offset(at), hint, "%v", err)
}

// tokenWidth returns the length of the name or number at an offset, and 1 for anything else.
func tokenWidth(text string, at int) int {
	rest := text[min(at, len(text)):]
	return max(len(rest)-len(strings.TrimLeftFunc(rest, func(r rune) bool {
		return r == '_' || r == '.' || r >= utf8.RuneSelf || '0' <= r && r <= '9' || 'a' <= r|0x20 && r|0x20 <= 'z'
	})), 1)
}

// names returns the strings of a list of names.
func names(nodes []*pg.Node) (all []string) {
	for _, n := range nodes {
		all = append(all, n.GetString_().GetSval())
	}
	return all
}

// builtinName returns the name of a function, an operator or a type, without PostgreSQL's schema.
func builtinName(nodes []*pg.Node) string {
	return strings.TrimPrefix(strings.ToLower(strings.Join(names(nodes), ".")), "pg_catalog.")
}

// positionOf returns the offset of a node, or 0 if the parser does not record it.
func positionOf(n *pg.Node) offset {
	if n.GetNode() == nil {
		return 0
	}
	// Protobuf's own reflection takes milliseconds to prepare the many kinds of node.
	inner := reflect.ValueOf(n.GetNode()).Elem().Field(0).Elem()
	if !inner.IsValid() {
		return 0
	}
	if location := inner.FieldByName("Location"); location.CanInt() {
		return offset(max(location.Int(), 0))
	}
	return 0
}
