package dataset

import (
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// The query of a database source is in the database's dialect, and the control plane has no parser for that. This file
// follows names through the query's select lists instead. It ignores scopes, and marks too much where it is in doubt.

// DerivedPII is the mark of a column that a source's query may compute from personal data.
const DerivedPII = "derived by a query"

// Query returns the query= of a database source, or "".
func (p Port) Query() string {
	if p.Block.Connector == nil {
		return ""
	}
	return p.Block.Connector.Options["query"]
}

// DerivedMarks returns marks for the columns that the source's query may derive from the given PII columns of a table.
func (p Port) DerivedMarks(personal []plan.Field) (marks []plan.Field) {
	if p.Query() == "" || len(personal) == 0 {
		return nil
	}
	q := outlineOf(p.Query())
	for _, origin := range personal {
		derives := q.follow(plan.FoldName(origin.Name))
		for _, f := range p.Schema.Fields {
			if derives(plan.FoldName(f.Name)) {
				marks = append(marks, plan.Field{Name: f.Name, PII: DerivedPII, Mask: origin.Mask})
			}
		}
	}
	return marks
}

// follow returns a function that reports whether an output column may hold values of the given table column.
func (q *outline) follow(column string) func(output string) bool {
	personal, derived, positions, unnamed := map[string]bool{column: true}, map[string]bool{}, map[int]bool{}, false
	for known := 0; known < len(personal)+len(positions); {
		known = len(personal) + len(positions)
		for _, item := range q.items {
			if q.positional && positions[item.position] || q.reads(item.tokens, personal) {
				derived[item.name()], positions[item.position] = true, true
				unnamed = unnamed || !isNamed(item.tokens)
				if q.lists > 1 {
					personal[item.name()] = true
				}
			}
		}
	}
	return func(output string) bool {
		if q.opaque || q.positional && q.hasStar || derived[output] || output == column && (q.hasStar || unnamed) {
			return true
		}
		// The database names an expression without an alias, and another select list could rename it again.
		return unnamed && (q.lists > 1 || !slices.ContainsFunc(q.items, func(item selectItem) bool { return item.name() == output }))
	}
}

// isOtherTable reports whether a name stands for one of otherTables in every FROM clause that has it.
func (q *outline) isOtherTable(name string) bool {
	return name != "" && !q.hasWith && q.tables[name] != nil && !slices.ContainsFunc(q.tables[name], func(table string) bool { return !q.otherTables[table] })
}

// reads reports whether an expression uses a personal column or a whole row, other than by counting it.
func (q *outline) reads(expression []token, personal map[string]bool) bool {
	for i, t := range expression {
		before, after := at(expression, i-1), at(expression, i+1)
		switch {
		case t.is("("):
			if !before.is("count") && q.reads(t.group, personal) {
				return true
			}
		case before.is(".") && q.isOtherTable(at(expression, i-2).name):
		case t.is("*") && before.is(".", "select"):
			return true
		case t.name == "" || before.is("as") || after.is(".", "("):
		case personal[t.name] || q.tables[t.name] != nil && !before.is(".") && !q.isOtherTable(t.name):
			return true
		}
	}
	return false
}

// isNamed reports whether a select item is a column or has an alias. Its last token is then its name.
func isNamed(item []token) bool {
	last, before := item[len(item)-1], at(item, len(item)-2)
	isColumn := func(t []token) bool { return len(t) == 1 && t[0].name != "" || len(t) == 3 && t[1].is(".") }
	return last.name != "" && (isColumn(item) || isColumn(item[:len(item)-1]) || before.is("as") || before.is("(") && !last.is("end"))
}

// outline holds the parts of a query and its subqueries that determine the values of its columns.
type outline struct {
	items      []selectItem        // of all select lists, without the stars
	tables     map[string][]string // the names in FROM, which stand for whole rows in an expression, and their tables
	lists      int                 // the number of select lists
	hasStar    bool
	hasWith    bool // a name in FROM may be that of a subquery
	positional bool // UNION or the like matches columns by position
	opaque     bool // the query may name columns outside its select lists

	otherTables map[string]bool // the tables that are known not to be the table of the followed column
}

type selectItem struct {
	tokens   []token
	position int // in its select list
}

func (s selectItem) name() string { return s.tokens[len(s.tokens)-1].name }

func outlineOf(query string) *outline {
	const maxTokens = 5000 // follow takes quadratic time at worst
	words := tokenPattern.FindAllString(query, maxTokens)
	q := &outline{tables: map[string][]string{}, opaque: len(words) == maxTokens || dialectQuoting.MatchString(query)}
	if !q.opaque {
		tokens, _ := nest(words)
		q.add(tokens)
	}
	return q
}

func (q *outline) add(tokens []token) {
	clause, start, position := "from", 0, 0
	for i, t := range append(slices.Clip(tokens), token{text: ";"}) {
		before := at(tokens, i-1)
		startsClause := t.is("select", "from", "join", "on", "using", "where", "by", "having", "union", "intersect", "except", ";") &&
			!before.is(".", "as") && (!before.is("distinct") || t.is("select"))
		q.hasWith = q.hasWith || t.is("with") && clause != "select"
		if clause == "select" && (startsClause || t.is(",")) {
			q.addItem(tokens[start:i], position)
			start, position = i+1, position+1
		}
		switch {
		case startsClause:
			clause, start, position = t.text, i+1, 0
			q.positional = q.positional || t.is("union", "intersect", "except")
			if t.is("select") {
				q.lists++
			}
		case t.is(",", "straight_join") && (clause == "on" || clause == "using"):
			clause = "from"
		case clause == "select":
			q.addSubqueries(t)
		case slices.Contains([]string{"on", "using", "where", "by", "having"}, clause): // These only choose and order rows.
		case t.isQuery(), t.is("(") && before.is("", "from", "join"): // Servers print joins in parentheses.
			q.add(t.group)
		case t.is("(", "table"):
			q.opaque = true
		case t.is("as", "with", "all", "order", "group"):
		case before.is("", "from", "join", "only", ",", "."):
			q.tables[t.name] = append(q.tables[t.name], t.name)
		case before.is("as"):
			q.tables[t.name] = append(q.tables[t.name], at(tokens, i-2).name)
		default:
			q.tables[t.name] = append(q.tables[t.name], before.name)
		}
	}
}

func (q *outline) addSubqueries(t token) {
	if t.isQuery() {
		q.add(t.group)
		return
	}
	for _, inner := range t.group {
		q.addSubqueries(inner)
	}
}

func (q *outline) addItem(item []token, position int) {
	if at(item, 0).is("distinct", "all") {
		item = item[1:]
	}
	if at(item, len(item)-1).is("*") {
		q.hasStar = true
		q.opaque = q.opaque || at(item, len(item)-3).is("(") // as in (address).*
	} else if len(item) > 0 {
		q.items = append(q.items, selectItem{item, position})
	}
}

// token is a word, a literal, a sign, or "(" with everything up to its closing parenthesis.
type token struct {
	text  string // in lower case, with any quotes
	name  string // set if it may be an identifier
	group []token
}

func (t token) is(texts ...string) bool { return slices.Contains(texts, t.text) }

func (t token) isQuery() bool { return at(t.group, 0).is("select", "with") }

func at(tokens []token, i int) token {
	if i < 0 || i >= len(tokens) {
		return token{}
	}
	return tokens[i]
}

const identifier = "(?:\"[^\"]*\")+|(?:`[^`]*`)+|[\\pL_][\\pL\\pN_$]*"

var (
	tokenPattern = regexp.MustCompile(`--[^\n]*|(?s:/\*.*?\*/)|'[^']*'|` + identifier + `|\S`)
	namePattern  = regexp.MustCompile("^(?:" + identifier + ")")
	// dialectQuoting matches the quotes and comments that PostgreSQL and MySQL read differently.
	dialectQuoting = regexp.MustCompile(`\\['"]|\$\w*\$|/\*M?!|[uU]&"|(^|\s)#[^>-]`)
)

// nest returns the tokens up to a closing parenthesis or bracket, and the words after it.
func nest(words []string) (tokens []token, rest []string) {
	for len(words) > 0 {
		t := token{text: strings.ToLower(words[0])}
		words = words[1:]
		switch {
		case t.is(")", "]"):
			return tokens, words
		case t.is("(", "["):
			t.text = "("
			t.group, words = nest(words)
		case strings.HasPrefix(t.text, "--") || strings.HasPrefix(t.text, "/*"):
			continue
		case namePattern.MatchString(t.text):
			t.name = plan.FoldName(strings.Trim(t.text, "\"`"))
		}
		tokens = append(tokens, t)
	}
	return tokens, nil
}
