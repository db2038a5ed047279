package syntax

import (
	"slices"
	"strconv"
	"strings"
)

// Statement is a statement that a client of PostgreSQL sends. It is a pointer to one of the types below.
type Statement interface{ isStatement() }

type (
	// QueryText is a query whose syntax is valid.
	QueryText struct {
		Text   string
		Offset int // of Text among the statements, or -1 if it is not written there
		// Redacted is Text without comments, and with ? for each string and number.
		Redacted string
		// Tables holds the paths of the named tables, including those that WITH defines.
		Tables [][]string
		Params int // the highest number of a parameter
	}

	// Copy is COPY … TO STDOUT.
	Copy struct {
		Query   *QueryText
		Options map[string]string // "true" for an option without a value
	}

	// Declare is DECLARE … CURSOR.
	Declare struct {
		Cursor   string
		Query    *QueryText
		WithHold bool
	}

	// Fetch is FETCH or MOVE. Count is 0 for all remaining rows.
	Fetch struct {
		Cursor string
		Count  int
		IsMove bool
	}

	// Set is SET or RESET. Values is nil for the default, and Name is "all" for RESET ALL.
	Set struct {
		Name             string
		Values           []string
		IsLocal, IsReset bool
	}

	// Show is SHOW.
	Show struct{ Name string }

	// Transaction controls a transaction. Op is "begin", "start transaction", "set", "commit", "rollback", "savepoint",
	// "release" or "rollback to".
	Transaction struct{ Op, Savepoint string }

	// Release frees resources of the session. Op is "close", "deallocate" or "discard", and Name is "" for ALL.
	Release struct{ Op, Name string }

	// Write is a statement that would change the database. Only its first word is parsed.
	Write struct{ Verb string }
)

func (*QueryText) isStatement()   {}
func (*Copy) isStatement()        {}
func (*Declare) isStatement()     {}
func (*Fetch) isStatement()       {}
func (*Set) isStatement()         {}
func (*Show) isStatement()        {}
func (*Transaction) isStatement() {}
func (*Release) isStatement()     {}
func (*Write) isStatement()       {}

// ParseStatements parses any number of statements with semicolons between them.
//
// Errors: *Error.
func ParseStatements(text string) ([]Statement, error) {
	return parse(text, func(p *parser) (all []Statement) {
		for p.skipSemicolons(); p.peek(0).kind != tokenEnd; p.skipSemicolons() {
			all = append(all, p.sessionStatement())
			if !p.endsStatement() {
				panic(p.unexpected("the end of the statement"))
			}
		}
		return all
	})
}

func (p *parser) endsStatement() bool { return p.is(";") || p.peek(0).kind == tokenEnd }

func (p *parser) sessionStatement() Statement {
	switch word := p.word(0); word {
	case "begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release":
		return p.transaction()
	case "set":
		return p.set()
	case "reset":
		p.next()
		return &Set{Name: p.settingName(), IsReset: true}
	case "show":
		p.next()
		return &Show{p.settingName()}
	case "copy":
		return p.copy()
	case "declare":
		return p.declare()
	case "fetch", "move":
		return p.fetchStatement()
	case "close", "deallocate", "discard":
		return p.release()
	case "alter", "analyze", "cluster", "comment", "create", "delete", "drop", "grant", "insert", "merge", "refresh", "reindex", "revoke", "truncate", "update", "vacuum":
		return p.write(strings.ToUpper(word))
	case "call", "do", "execute", "explain", "listen", "lock", "notify", "prepare", "unlisten":
		refuse(p.at().Pos(), "", strings.ToUpper(word))
	}
	return p.queryText()
}

func (p *parser) write(verb string) Statement {
	for !p.endsStatement() {
		p.next()
	}
	return &Write{verb}
}

func (p *parser) queryText() *QueryText {
	first := p.index
	p.tables = nil
	p.query()
	tokens := p.tokens[first:p.index]
	q := &QueryText{Text: p.textSince(first), Offset: tokens[0].start, Tables: p.tables}
	var redacted strings.Builder
	for i, t := range tokens {
		if i > 0 && tokens[i-1].end < t.start {
			redacted.WriteByte(' ')
		}
		if t.kind == tokenString || t.kind == tokenNumber {
			redacted.WriteByte('?')
		} else {
			redacted.WriteString(p.text[t.start:t.end])
		}
		if t.kind == tokenParam {
			q.Params = max(q.Params, parameterNumber(t.text))
		}
	}
	q.Redacted = redacted.String()
	return q
}

// textSince returns the text of the tokens that have been consumed from an index on.
func (p *parser) textSince(first int) string { return p.text[p.tokens[first].start:p.peek(-1).end] }

func (p *parser) transaction() Statement {
	op := p.next().text
	switch op {
	case "savepoint":
		return &Transaction{op, p.name()}
	case "release":
		p.accept("savepoint")
		return &Transaction{op, p.name()}
	case "start":
		p.expect("transaction")
		return p.transactionModes("start transaction")
	}
	p.acceptOneOf("work", "transaction")
	switch {
	case op == "begin":
		return p.transactionModes(op)
	case op == "commit" || op == "end":
		return &Transaction{Op: "commit"}
	case p.accept("to"):
		p.accept("savepoint")
		return &Transaction{"rollback to", p.name()}
	}
	return &Transaction{Op: "rollback"}
}

// transactionModes accepts the modes that a session satisfies if each statement reads the latest commits, and none writes.
func (p *parser) transactionModes(op string) Statement {
	const hint = "use READ COMMITTED; each statement reads the latest versions of its tables"
	for !p.endsStatement() {
		switch {
		case p.accept("isolation", "level"):
			p.refuseIf(hint, "repeatable", "read")
			p.refuseIf(hint, "serializable")
			p.expect("read")
			p.expectOneOf("committed", "uncommitted")
		case p.accept("read"):
			p.expectOneOf("only", "write")
		default:
			p.accept("not")
			p.expect("deferrable")
		}
		p.accept(",")
	}
	return &Transaction{Op: op}
}

func (p *parser) set() Statement {
	p.expect("set")
	if p.accept("transaction") || p.accept("session", "characteristics", "as", "transaction") {
		return p.transactionModes("set")
	}
	s := &Set{IsLocal: p.acceptOneOf("local", "session") == "local"}
	switch {
	case p.accept("time", "zone"):
		s.Name = "timezone"
	case p.accept("schema"):
		s.Name = "search_path"
	case p.accept("names"):
		s.Name = "client_encoding"
	default:
		s.Name = p.settingName()
		p.expectOneOf("to", "=")
	}
	if !p.accept("default") {
		s.Values = list(p, p.settingValue)
	}
	return s
}

func (p *parser) settingName() string {
	switch {
	case p.accept("time", "zone"):
		return "timezone"
	case p.accept("transaction", "isolation", "level"):
		return "transaction_isolation"
	case p.accept("session", "authorization"):
		return "session_authorization"
	}
	name := p.label().Name
	if p.accept(".") {
		name += "." + p.label().Name
	}
	return strings.ToLower(name)
}

func (p *parser) settingValue() string {
	sign := p.acceptOneOf("-")
	if kind := p.peek(0).kind; kind == tokenNumber || kind == tokenString && sign == "" {
		return sign + p.next().text
	}
	return p.label().Name
}

func (p *parser) copy() Statement {
	p.expect("copy")
	c := &Copy{Options: map[string]string{}}
	if p.is("(") {
		c.Query = bracketed(p, p.queryText)
	} else {
		c.Query = p.copiedTable()
	}
	if p.is("from") {
		return p.write("COPY FROM")
	}
	p.expect("to")
	if !p.accept("stdout") {
		refuse(p.at().Pos(), `write TO STDOUT, or use \copy in psql`, "COPY to a file or a program")
	}
	p.accept("with")
	if p.accept("(") {
		listUntil(p, ")", func() bool { return p.copyOption(c) })
	}
	for !p.endsStatement() { // the form without brackets
		if format := p.acceptOneOf("binary", "csv"); format != "" {
			c.Options["format"] = format
		} else {
			p.copyOption(c)
		}
	}
	return c
}

func (p *parser) copyOption(c *Copy) bool {
	name := p.expectOneOf("format", "header", "delimiter", "null")
	p.accept("as")
	c.Options[name] = "true"
	if name != "header" || slices.Contains([]string{"true", "false", "on", "off"}, p.word(0)) {
		c.Options[name] = p.settingValue()
	}
	return true
}

// copiedTable returns the query for a table with optional columns.
func (p *parser) copiedTable() *QueryText {
	first := p.index
	path := p.tableName().(*NamedTable).Path
	table, columns := p.textSince(first), "*"
	if p.accept("(") {
		columnsStart := p.index
		list(p, p.name)
		columns = p.textSince(columnsStart)
		p.expect(")")
	}
	text := "SELECT " + columns + " FROM " + table
	return &QueryText{Text: text, Offset: -1, Redacted: "TABLE " + strings.Join(path, "."), Tables: [][]string{path}}
}

func (p *parser) declare() Statement {
	p.expect("declare")
	d := &Declare{Cursor: p.name()}
	p.refuseIf("request the binary format for FETCH", "binary")
	p.acceptOneOf("insensitive", "asensitive")
	p.refuseIf("a cursor can only move forward", "scroll")
	p.accept("no", "scroll")
	p.expect("cursor")
	p.accept("without", "hold")
	d.WithHold = p.accept("with", "hold")
	p.expect("for")
	d.Query = p.queryText()
	return d
}

func (p *parser) fetchStatement() Statement {
	f := &Fetch{IsMove: p.next().text == "move", Count: 1}
	at := p.at()
	if p.acceptOneOf("prior", "first", "last", "absolute", "relative", "backward", "-") != "" || p.isZero(0) || p.isZero(1) {
		refuse(at.Pos(), "write FORWARD with a positive count or ALL", "this direction")
	}
	p.acceptOneOf("next", "forward")
	if p.accept("all") {
		f.Count = 0
	} else if p.peek(0).kind == tokenNumber {
		f.Count = p.integer()
	}
	p.acceptOneOf("from", "in")
	f.Cursor = p.name()
	return f
}

func (p *parser) isZero(ahead int) bool {
	n, err := strconv.Atoi(p.peek(ahead).text)
	return p.peek(ahead).kind == tokenNumber && err == nil && n == 0
}

func (p *parser) release() Statement {
	r := &Release{Op: p.next().text}
	if r.Op == "discard" {
		p.expect("all")
		return r
	}
	p.accept("prepare")
	if !p.accept("all") {
		r.Name = p.name()
	}
	return r
}
