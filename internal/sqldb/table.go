package sqldb

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/data/csvrow"
)

// Session is a connection with an open read-only transaction that sees a single snapshot.
type Session interface {
	// CSV writes a header followed by the rows of a query.
	CSV(ctx context.Context, w io.Writer, query string) error
	// Value returns the single value of a query, formatted for storage in a position. It returns "" if there is no
	// row.
	Value(ctx context.Context, query string) (string, error)
	// Literal formats a result of Value as an SQL literal.
	Literal(value string) string
	// Hash returns an SQL expression that hashes the columns to hexadecimal digits.
	Hash(columns []string) string
	// Writers ends the session's transaction and returns a polling function. The function reports whether the
	// source's current write transactions have finished. count is a query that counts the rows of interest.
	Writers(ctx context.Context, count string) (ended func() (bool, error), err error)
	// Begin starts the next transaction after a call to Writers.
	Begin(ctx context.Context) error
	Close()
}

// Table is the table or query of an incrementally read source, within a session. Its string fields are SQL
// fragments.
type Table struct {
	Session
	From         string
	Columns      string // all columns, as a SELECT list
	CursorColumn string // quoted column name
	Type         string // the cursor column's type, in any notation
	// Key lists the primary key columns, if any. ColumnNames lists all columns.
	Key, ColumnNames []string
	// ServerID is an expression whose value differs between the servers that share an address.
	ServerID string
	// Generation is a value, not SQL, that changes when the table is created again. It is empty for a view or query.
	Generation string
}

// cursorRange selects the rows whose cursor value is greater than After and at most UpTo. An empty string means no
// bound.
type cursorRange struct {
	After string `json:"after,omitempty"`
	UpTo  string `json:"up_to,omitempty"`
}

// signature returns a hash of the source's definition. If it changes, new fingerprints and counts cannot be compared
// with stored ones.
func (t *Table) signature() string {
	sum := sha256.Sum256([]byte(t.From + "\x00" + t.CursorColumn + "\x00" + t.Type + "\x00" + strings.Join(t.Key, ",")))
	return hex.EncodeToString(sum[:8])
}

// fingerprintColumn returns the SELECT item that computes a row's fingerprint as 24 hexadecimal digits.
func (t *Table) fingerprintColumn() string {
	return "concat(left(" + t.Hash(append([]string{t.CursorColumn}, t.Key...)) + ", 16), left(" + t.Hash(t.ColumnNames) + ", 8)) AS mark"
}

func (t *Table) selectQuery(columns string, s cursorRange) string {
	query := "SELECT " + columns + " FROM " + t.From + " WHERE " + t.CursorColumn + " IS NOT NULL"
	if s.After != "" {
		query += " AND " + t.CursorColumn + " > " + t.Literal(s.After)
	}
	if s.UpTo != "" {
		query += " AND " + t.CursorColumn + " <= " + t.Literal(s.UpTo)
	}
	return query
}

func (t *Table) countQuery(s cursorRange) string { return t.selectQuery("count(*)", s) }

// countBelowFloor returns the current number of rows in a note's counted range.
func (t *Table) countBelowFloor(ctx context.Context, n cursorNote) (int64, error) {
	if n.Floor == "" {
		return 0, nil
	}
	text, err := t.queryString(ctx, t.countQuery(cursorRange{n.Base, n.Floor}))
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(text, 10, 64)
}

// nthLargest returns the largest cursor value in a range after skipping offset rows, or "" if no rows are left.
func (t *Table) nthLargest(ctx context.Context, s cursorRange, offset int64) (string, error) {
	return t.Value(ctx, fmt.Sprintf("%s ORDER BY 1 DESC LIMIT 1 OFFSET %d", t.selectQuery(t.CursorColumn, s), offset))
}

// reaches reports whether any row has a cursor value of at least value.
func (t *Table) reaches(ctx context.Context, value string) (bool, error) {
	if value == "" {
		return true, nil
	}
	found, err := t.Value(ctx, t.selectQuery(t.CursorColumn, cursorRange{})+" AND "+t.CursorColumn+" >= "+t.Literal(value)+" ORDER BY 1 DESC LIMIT 1")
	return found != "", err
}

// queryString returns the single row of a query.
func (t *Table) queryString(ctx context.Context, query string) (text string, err error) {
	err = t.forEachRow(ctx, query, func(row []byte, _ bool) error {
		text = string(bytes.TrimSpace(row))
		return nil
	})
	return text, err
}

func (t *Table) forEachFingerprint(ctx context.Context, s cursorRange, f func(fingerprint)) error {
	return t.forEachRow(ctx, t.selectQuery(t.fingerprintColumn(), s), func(row []byte, header bool) error {
		if header {
			return nil
		}
		fp, err := parseFingerprint(row)
		if err == nil {
			f(fp)
		}
		return err
	})
}

// forEachRow calls f with the CSV header and then with each CSV row of a query.
func (t *Table) forEachRow(ctx context.Context, query string, f func(row []byte, header bool) error) error {
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(t.CSV(ctx, w, query))
	}()
	var err error
	for in, header := bufio.NewReaderSize(r, 64<<10), true; err == nil; header = false {
		var row []byte
		if row, err = csvrow.Next(in); err == nil {
			err = f(row, header)
		}
	}
	r.CloseWithError(err)
	<-done
	if err == io.EOF { // not errors.Is, because a connection error can wrap io.EOF
		return nil
	}
	return err
}

var errNoFingerprint = errors.New("the server sent a row without a fingerprint")
