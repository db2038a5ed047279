// Package sql translates a SQL query into built-in steps. It does no I/O, and has no executor of its own.
//
// Where PostgreSQL and DuckDB give different results, a query gets DuckDB's unless
// docs/pipelines/sql-dialects.md says otherwise. Everything that is not supported is refused at its position.
//
// A query passes through four phases:
//
//   - Package syntax parses it.
//   - Binding (select.go and the files that it calls) resolves names and types, and builds a logical plan.
//     It replaces subqueries with joins as it goes (subquery.go), so the tree has no correlation left.
//   - Package rules moves filters towards the tables, chooses the order of the joins from estimates
//     and computes repeated parts once.
//   - Lowering (lower.go) names the columns, and prints each relation as one or more steps.
//
// Every expression is a tree of calls of package registry, over the types of package types. A plan stores that tree.
package sql

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// Catalog provides the tables and parameters that a query may use.
type Catalog interface {
	// Table returns the table with the given name, in any case. at is the byte offset of the reference in
	// the query. If there is no such table, the result is nil. Table and Read may be called repeatedly for one reference.
	Table(name string, at int) (*logical.Table, error)
	// TableNames lists the tables, for the hint about an unknown one.
	TableNames() []string
	// Read returns the table for read(uri, key => value, …).
	Read(uri string, options []Arg, at int) (*logical.Table, error)
	Params() []plan.Param
}

// Step is a built-in step, which must be compiled with SQL's rules for nulls. An inner join must drop its unmatched rows.
type Step struct {
	Name, Kind string
	Args       []Arg
	// At is the byte offset of the part of the query that the step evaluates.
	At int
	// Labels describes the step in the words of the query: its condition, or each column that it adds.
	Labels []string
	// SampledShapes holds the Table.SampledShape of the query's computed results. Only the last step has it.
	SampledShapes map[string]string
	// Series is set for a step without an input, which has no Kind and no Args.
	Series *Series
	// Recursion is set for the first and the last step of a recursive query, which have no Kind.
	Recursion *Recursion
	// Window holds the arguments of the step's @window, if it needs one.
	Window []Arg
	// Updates is true for an aggregate over an unbounded stream without a window, which may have ttl=.
	Updates bool
	// Ordered is true for a step that processes unbounded streams in event time order, which may have ttl=.
	Ordered bool
	// Lookup is true for a join of an unbounded stream with a bounded table, which may have refresh=.
	Lookup bool
	// RarelyRejects is true if only the overflow of a sum can reject a row. The pipeline need not handle that, because the
	// optimizer may have added the sum.
	RarelyRejects bool
	// Parallel is true if the step can have @parallel without changing the result.
	Parallel, Unbounded bool
	Build               plan.BuildSide
	// Rows estimates the size of the step's output. It may read files.
	Rows func() float64
}

// Series describes a step whose only column numbers its rows from 0.
type Series struct {
	Column string
	Rows   int64
}

// Arg is an argument of a step.
type Arg struct {
	Key    string
	Column bool     // Key is the name of a column
	Value  string   // unless IsList is true
	List   []string // if IsList is true
	IsList bool
}

// Error is a mistake in a query, or a feature that is not supported.
type Error = syntax.Error

// MaxBytes is the size of the longest query.
const MaxBytes = syntax.MaxBytes

const (
	// maxRelations limits the tables and subqueries of a query, counting each use of a WITH query.
	maxRelations = 2_000
	maxColumns   = 20_000
)

// Translate returns the steps of a query. Each reads only tables and earlier steps. The last one produces the result
// and is called name, and the others are called name.1, name.2 and so on.
//
// Errors: *Error, or an error of the catalog.
func Translate(text, name string, catalog Catalog, disabled ...rules.Rule) (steps []Step, err error) {
	err = withBoundQuery(text, catalog, func(b *binder, q query) {
		q = b.describeToServer(withDeclaredTypes(q))
		checkSize(0, q.rel)
		o := rules.New(expand, disabled)
		steps = lower(query{rel: o.Optimize(q.rel), outputs: q.outputs}, name, o, b.Settings)
	})
	return steps, err
}

// withBoundQuery binds a query and passes it to use. It returns the error with which either bails out.
func withBoundQuery(text string, catalog Catalog, use func(*binder, query)) error {
	stmt, err := syntax.Parse(text)
	if err != nil {
		return withWidth(err, text)
	}
	b := newBinder(text, stmt, catalog)
	q, err := b.bindStatement(stmt)
	if err != nil {
		return withWidth(err, text)
	}
	return withWidth(attempt(func() { use(b, q) }), text)
}

func newBinder(text string, stmt *syntax.Query, catalog Catalog) *binder {
	b := &binder{catalog: catalog, text: text, statement: stmt, repeated: map[*syntax.CommonTable]bool{}}
	if session, ok := catalog.(Session); ok {
		b.Settings = session.Settings()
	}
	if served, ok := catalog.(ServedCatalog); ok {
		b.server = served.Server()
	}
	b.reset()
	return b
}

func (b *binder) reset() {
	b.relations = 0
	b.withUses = map[*syntax.CommonTable]*withUse{}
	b.aliases = map[aliasUse]*logical.Expr{}
}

func (b *binder) bindStatement(stmt *syntax.Query) (q query, err error) {
	bind := func() {
		b.reset()
		q = b.query(stmt, nil, nil)
	}
	err = attempt(func() {
		bind()
		if len(b.repeated) > 0 { // see withTable
			bind()
		}
	})
	if other, ok := errors.AsType[replacement](err); ok {
		return other.query, nil
	}
	return q, err
}

func withWidth(err error, text string) error {
	if e, ok := errors.AsType[*Error](err); ok && e.Width == 0 {
		e.Width = tokenWidth(text, e.Offset)
	}
	return err
}

// attempt returns the error with which f bails out.
func attempt(f func()) (err error) {
	defer func() {
		switch v := recover().(type) {
		case nil:
		case bailout:
			err = v.err
		default:
			panic(v)
		}
	}()
	f()
	return nil
}

// bailout is the value of the panic that ends a translation at its first error. Only attempt recovers it.
type bailout struct{ err error }

// offset is a byte offset in the query.
type offset = int

func fail(at offset, hint, format string, args ...any) {
	panic(bailout{&Error{Offset: at, Message: fmt.Sprintf(format, args...), Hint: hint}})
}

func refuse(at offset, hint, feature string, args ...any) {
	panic(bailout{&Error{Offset: at, Message: fmt.Sprintf(feature, args...) + " is not supported", Hint: hint}})
}

const seeManual = "docs/pipelines/sql.md lists what a query can contain"

// tokenWidth returns the length of the name or number at an offset, and 1 for anything else.
func tokenWidth(text string, at int) int {
	rest := text[min(at, len(text)):]
	return max(len(rest)-len(strings.TrimLeftFunc(rest, func(r rune) bool {
		return r == '_' || r == '.' || r >= utf8.RuneSelf || '0' <= r && r <= '9' || 'a' <= r|0x20 && r|0x20 <= 'z'
	})), 1)
}
