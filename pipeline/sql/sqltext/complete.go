package sqltext

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Table is an item of a FROM clause.
type Table struct {
	Text  string // as written: a name, or a call of read
	Name  string // without quotes; empty for a call of read
	Alias string
}

func (t Table) isCalled(name string) bool {
	return strings.EqualFold(t.Alias, name) || strings.EqualFold(t.Name, name)
}

// Tables returns the tables that text refers to, including those of subqueries.
func Tables(text string) (tables []Table) {
	tokens := code(text)
	for _, i := range tokens.tableStarts() {
		first := tokens.at(i)
		if !first.isName() {
			continue
		}
		t := Table{Name: first.name()}
		for ; tokens.at(i+1).is(".") && tokens.at(i+2).isName(); i += 2 {
			t.Name += "." + tokens[i+2].name()
		}
		if tokens.at(i + 1).is("(") {
			n := slices.IndexFunc(tokens[i:], func(t token) bool { return t.is(")") })
			if n < 0 || !first.is("read") {
				continue
			}
			t.Name, i = "", i+n
		}
		if t.Text = text[first.start:tokens[i].end()]; tokens.at(i + 1).is("as") {
			i++
		}
		if tokens.at(i + 1).isName() {
			t.Alias = tokens[i+1].name()
		}
		tables = append(tables, t)
	}
	return tables
}

// tableStarts returns the indexes at which a table is expected. The last one may be len(l).
func (l tokenList) tableStarts() (starts []int) {
	type bracket struct{ isQuery, inFrom bool }
	brackets := []bracket{{isQuery: true}}
	for i, t := range l {
		switch inside := &brackets[len(brackets)-1]; {
		case t.is("("):
			brackets = append(brackets, bracket{isQuery: l.at(i+1).is("select", "with")})
		case t.is(")") && len(brackets) > 1:
			brackets = brackets[:len(brackets)-1]
		case t.is("join"), t.is(",") && inside.inFrom, t.is("from") && inside.isQuery && !(l.at(i-1).is("distinct") && l.at(i-2).is("is", "not")):
			inside.inFrom, starts = true, append(starts, i+1)
		case l.startsClause(i):
			inside.inFrom = false
		}
	}
	return starts
}

// Catalog holds the names that a query can use.
type Catalog struct {
	Tables, Functions, Params []string
	// Columns returns the columns of a table, or nil if they are unknown.
	Columns func(Table) []plan.Field
}

// Role says what a name refers to.
type Role uint8

// Roles, in the order in which candidates are listed.
const (
	RoleColumn Role = iota
	RoleTable
	RoleParam
	RoleFunction
	RoleKeyword
)

// Candidate is a possible completion.
type Candidate struct {
	Text  string // quoted if necessary
	Role  Role
	Field *plan.Field // set for a column of a table
}

// cursor describes a position in a statement.
type cursor struct {
	statement string
	token     token  // the name, string or comment at the position; otherwise an empty word
	qualifier string // the name before the dot that precedes the token
	atTable   bool
}

func locate(text string, offset int) cursor {
	c, start := cursor{token: token{kind: word, start: offset}}, 0
	for t := range scan(text) {
		switch {
		case t.start >= offset:
		case t.is(";"):
			start = t.end()
		case offset < t.end(), offset == t.end() && (t.open || t.kind == word || t.kind == quotedName):
			c.token = t
		}
	}
	c.statement, _, _ = Cut(text[start:])
	before := code(text[start:c.token.start])
	if n := len(before); before.at(n - 1).is(".") {
		c.qualifier = before.at(n - 2).name()
	}
	c.atTable = slices.Contains(before.tableStarts(), len(before))
	return c
}

func (c *Catalog) columnsAt(at cursor) (fields []plan.Field) {
	for _, t := range Tables(at.statement) {
		if at.qualifier == "" || t.isCalled(at.qualifier) {
			fields = append(fields, c.Columns(t)...)
		}
	}
	return fields
}

// Complete returns the candidates that can replace text[start:offset].
func (c *Catalog) Complete(text string, offset int) (start int, candidates []Candidate) {
	at := locate(text, offset)
	typed := strings.ToLower(strings.TrimPrefix(text[at.token.start:offset], `"`))
	closed := offset < at.token.end() && !at.token.open // editors insert the closing quote or brace in advance
	seen := map[string]bool{}
	add := func(role Role, field *plan.Field, names ...string) {
		for _, name := range names {
			key := strings.ToLower(name)
			if name == "" || seen[key] || !strings.HasPrefix(key, typed) {
				continue
			}
			if seen[key] = true; role <= RoleTable && (at.token.kind == quotedName || needsQuotes(name)) {
				name = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
			}
			if closed && at.token.kind != word {
				name = name[:len(name)-1]
			}
			candidates = append(candidates, Candidate{name, role, field})
		}
	}
	queries, aliases := definedNames(code(at.statement))
	switch {
	case at.token.kind == literal, at.token.kind == comment:
	case at.token.kind == parameter:
		for _, name := range c.Params {
			add(RoleParam, nil, "${"+name+"}")
		}
	case at.atTable:
		add(RoleTable, nil, slices.Concat(queries, c.Tables)...)
	default:
		for _, f := range c.columnsAt(at) {
			add(RoleColumn, &f, f.Name)
		}
		if at.qualifier == "" && at.token.kind == word {
			add(RoleColumn, nil, aliases...)
			add(RoleFunction, nil, c.Functions...)
			add(RoleKeyword, nil, slices.Concat(reserved, unreserved)...)
		}
	}
	return at.token.start, candidates
}

func needsQuotes(name string) bool {
	return wordLength(name) < len(name) || name[0] <= '9' || token{text: name}.is(reserved...)
}

// definedNames returns the names of WITH queries, and the names after AS.
func definedNames(tokens tokenList) (queries, aliases []string) {
	for i, t := range tokens {
		switch next := tokens.at(i + 1); {
		case !t.is("as"):
		case next.is("("):
			queries = append(queries, tokens.at(i-1).name())
		case next.isName():
			aliases = append(aliases, next.name())
		}
	}
	return queries, aliases
}

// Describe returns the name that contains the byte at offset. If it names a table, fields holds the table's columns.
// Otherwise fields holds the columns of that name in the statement's tables.
func (c *Catalog) Describe(text string, offset int) (name string, fields []plan.Field) {
	at := locate(text, min(offset+1, len(text)))
	if name = at.token.name(); name == "" || !at.token.isName() {
		return "", nil
	}
	if !at.atTable && !strings.HasPrefix(text[at.token.end():], ".") {
		fields = slices.DeleteFunc(c.columnsAt(at), func(f plan.Field) bool { return !strings.EqualFold(f.Name, name) })
	}
	for _, t := range Tables(at.statement) {
		if len(fields) == 0 && (t.isCalled(name) || t.Name == "" && strings.HasPrefix(text[at.token.start:], t.Text)) {
			fields = c.Columns(t)
		}
	}
	return name, fields
}
