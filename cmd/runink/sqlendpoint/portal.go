package sqlendpoint

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// portal is a statement with its parameters, and the progress of its execution.
type portal struct {
	*prepared
	params        []string // as expressions
	formats       formats
	onlyDescribes bool
	withHold      bool // it outlives its transaction, if that commits
	depth         int  // the number of savepoints before it
	isInScript    bool // it is one of several statements of a simple query, which form a transaction

	rows      rows // nil before open, and for a statement without rows
	isRun     bool // a statement without rows has been executed
	isAborted bool // its transaction has failed
}

// rows is a result.
type rows interface {
	columns() []worker.Column
	// resume must be called before the rows for a request of the client are read.
	resume(context.Context) error
	// next returns the values as text, which are valid until the next call. After the last row, it always returns io.EOF.
	next() ([][]byte, error)
	close()
}

func (p *portal) close() {
	if p.rows != nil {
		p.rows.close()
	}
}

func (c *session) addPortal(name string, p *portal) error {
	if c.portals[name] != nil {
		return failure(codeDuplicateCursor, "", "cursor %q already exists", name)
	}
	if len(c.portals) >= maxPortals {
		return failure(codeLimit, "close some of them", "the session has %d open cursors", maxPortals)
	}
	p.depth = len(c.savepoints)
	c.portals[name] = p
	return nil
}

func (c *session) findPortal(name string) (*portal, error) {
	p := c.portals[name]
	if p == nil {
		return nil, failure(codeUnknownCursor, "", "cursor %q does not exist", name)
	}
	return p, nil
}

func (c *session) closePortal(name string) {
	if p := c.portals[name]; p != nil {
		p.close()
		delete(c.portals, name)
	}
}

func (c *session) closePortals(matches func(*portal) bool) {
	for name, p := range c.portals {
		if matches(p) {
			c.closePortal(name)
		}
	}
}

// open starts a statement that returns rows, unless it has been started.
func (c *session) open(ctx context.Context, p *portal) error {
	if !c.returnsRows(p.statement) {
		return nil
	}
	if err := c.checkAllowed(p.statement); err != nil || p.rows != nil {
		return err
	}
	result, err := c.rowsOf(ctx, p)
	if err != nil {
		return err
	}
	sameType := func(a, b worker.Column) bool { return a.Type == b.Type }
	if p.described != nil && !slices.EqualFunc(p.described, result.columns(), sameType) {
		err = failure(codeNotSupported, "prepare the statement again, and cast its parameters", "cached plan must not change result type")
	} else {
		err = p.formats.check(len(result.columns()))
	}
	if err != nil {
		result.close()
		return err
	}
	p.rows = result
	return nil
}

func (c *session) returnsRows(statement syntax.Statement) bool {
	switch s := statement.(type) {
	case *syntax.QueryText, *syntax.Show:
		return true
	case *syntax.Fetch: // Without its cursor, it fails only when it is executed.
		return !s.IsMove && c.portals[s.Cursor] != nil
	}
	return false
}

func (c *session) rowsOf(ctx context.Context, p *portal) (rows, error) {
	switch s := p.statement.(type) {
	case *syntax.Show:
		return c.show(s.Name)
	case *syntax.Fetch:
		return c.fetch(ctx, s)
	}
	return c.startQuery(ctx, p.statement.(*syntax.QueryText), p)
}

// execute runs an open portal. It sends at most maxRows, unless that is 0.
func (c *session) execute(ctx context.Context, p *portal, maxRows int) error {
	if p.rows == nil {
		return c.runCommand(ctx, p)
	}
	encoder := newEncoder(p.rows.columns(), p.formats)
	var row pgproto3.DataRow
	count, err := c.eachRow(ctx, p.rows, maxRows, func(values [][]byte) (err error) {
		if row.Values, err = encoder.encode(values); err == nil {
			c.send(&row)
		}
		return err
	})
	if err != nil {
		return err
	}
	if maxRows > 0 && count == maxRows {
		c.send(&pgproto3.PortalSuspended{})
		return nil
	}
	switch p.statement.(type) {
	case *syntax.Show:
		c.complete("SHOW")
	case *syntax.Fetch:
		c.complete("FETCH %d", count)
	default:
		c.complete("SELECT %d", count)
	}
	return nil
}

// eachRow calls use for at most limit rows, unless that is 0. It stops if the client is gone.
func (c *session) eachRow(ctx context.Context, r rows, limit int, use func([][]byte) error) (count int, _ error) {
	if err := r.resume(ctx); err != nil {
		return 0, err
	}
	for ; limit == 0 || count < limit; count++ {
		values, err := r.next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return count, err
		}
		if err := use(values); err != nil {
			return count, err
		}
		if _, err := c.out.Write(nil); err != nil {
			return count, err
		}
	}
	return count, nil
}

// runCommand runs a statement that has no rows.
func (c *session) runCommand(ctx context.Context, p *portal) error {
	if p.isAborted {
		return abortedError()
	}
	if p.statement == nil {
		c.send(&pgproto3.EmptyQueryResponse{})
		return nil
	}
	if err := c.checkAllowed(p.statement); err != nil {
		return err
	}
	if p.isRun {
		return failure(codeWrongState, "", "the portal has already been run")
	}
	p.isRun = true
	switch s := p.statement.(type) {
	case *syntax.Transaction:
		return c.controlTransaction(s)
	case *syntax.Set:
		return c.set(s)
	case *syntax.Copy:
		return c.copyOut(ctx, s, p)
	case *syntax.Declare:
		return c.declare(ctx, s, p)
	case *syntax.Fetch:
		return c.move(ctx, s)
	case *syntax.Release:
		return c.release(s)
	}
	const hint = "write tables with a pipeline, or with runink sql --out"
	return failure(codeReadOnly, hint, "cannot execute %s: the SQL endpoint is read-only", p.statement.(*syntax.Write).Verb)
}

func (c *session) declare(ctx context.Context, s *syntax.Declare, p *portal) error {
	if c.status == idle && !p.isInScript && !s.WithHold {
		return failure(codeNoTransaction, "", "DECLARE CURSOR can only be used in transaction blocks")
	}
	cursor := &portal{prepared: &prepared{text: p.text, statement: s.Query}, params: p.params, withHold: s.WithHold}
	if err := c.addPortal(s.Cursor, cursor); err != nil {
		return err
	}
	if err := c.open(ctx, cursor); err != nil {
		c.closePortal(s.Cursor)
		return err
	}
	c.complete("DECLARE CURSOR")
	return nil
}

// fetchedRows is a part of a cursor's rows.
type fetchedRows struct {
	rows
	left int // negative for all
}

func (c *session) fetch(ctx context.Context, s *syntax.Fetch) (rows, error) {
	cursor, err := c.findPortal(s.Cursor)
	if err != nil {
		return nil, err
	}
	if _, isQuery := cursor.statement.(*syntax.QueryText); !isQuery {
		return nil, failure(codeWrongState, "", "portal %q is not a query", s.Cursor)
	}
	if err := c.open(ctx, cursor); err != nil {
		return nil, err
	}
	if s.Count == 0 {
		return &fetchedRows{cursor.rows, -1}, nil
	}
	return &fetchedRows{cursor.rows, s.Count}, nil
}

func (r *fetchedRows) next() ([][]byte, error) {
	if r.left == 0 {
		return nil, io.EOF
	}
	r.left--
	return r.rows.next()
}

func (*fetchedRows) close() {}

func (c *session) move(ctx context.Context, s *syntax.Fetch) error {
	r, err := c.fetch(ctx, s)
	if err != nil {
		return err
	}
	count, err := c.eachRow(ctx, r, 0, func([][]byte) error { return nil })
	if err == nil {
		c.complete("MOVE %d", count)
	}
	return err
}

func (c *session) release(s *syntax.Release) error {
	var err error
	tag := strings.ToUpper(s.Op)
	switch {
	case s.Op == "discard" && c.status != idle:
		return failure(codeInTransaction, "", "DISCARD ALL cannot run inside a transaction block")
	case s.Op == "discard":
		c.closePortals(func(*portal) bool { return true })
		clear(c.prepared)
		c.settings = settings{session: c.initial}
	case s.Op == "close" && s.Name == "":
		c.closePortals(func(*portal) bool { return true })
	case s.Op == "close":
		_, err = c.findPortal(s.Name)
		c.closePortal(s.Name)
	case s.Name == "":
		unnamed := c.prepared[""]
		if clear(c.prepared); unnamed != nil {
			c.prepared[""] = unnamed
		}
	default:
		_, err = c.findPrepared(s.Name)
		delete(c.prepared, s.Name)
	}
	if s.Op == "close" {
		tag += " CURSOR"
	}
	if s.Name == "" {
		tag += " ALL"
	}
	if err == nil {
		c.complete("%s", tag)
	}
	return err
}

// singleValue is a result with one text.
type singleValue struct {
	name, value string
	isRead      bool
}

func (v *singleValue) columns() []worker.Column {
	return []worker.Column{{Name: v.name, Type: pgcatalog.TextOID, Size: -1, Modifier: -1}}
}

func (v *singleValue) next() ([][]byte, error) {
	if v.isRead {
		return nil, io.EOF
	}
	v.isRead = true
	return [][]byte{[]byte(v.value)}, nil
}

func (*singleValue) resume(context.Context) error { return nil }

func (*singleValue) close() {}
