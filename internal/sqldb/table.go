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

	"github.com/runink/runink/internal/csvrow"
)

// Session is a connection in a transaction that only reads, and that sees one snapshot.
type Session interface {
	// CSV writes the rows of a query, behind a header.
	CSV(ctx context.Context, w io.Writer, query string) error
	// Value returns the only value of a query as a position has it, "" if there is no row.
	Value(ctx context.Context, query string) (string, error)
	// Literal writes such a value as SQL has it.
	Literal(value string) string
	// Hash returns the expression for a hash of some columns, in hexadecimal digits.
	Hash(columns []string) string
	// Writers ends the transaction, and returns a function that reports whether those have ended that are writing to the
	// source at this moment. count is the query that counts the rows that matter.
	Writers(ctx context.Context, count string) (ended func() (bool, error), err error)
	// Begin begins the next transaction, after Writers.
	Begin(ctx context.Context) error
	Close()
}

// Table is the table or query of a growing source in a session. Its texts are SQL.
type Table struct {
	Session
	From    string
	Columns string // all of them, as SELECT takes them
	Growing string // the column
	Type    string // of that column, in any form
	// Key has the columns of the primary key, if there is one, and Values all columns.
	Key, Values []string
	// Server gives a text that no other server at the same address gives.
	Server string
}

// span is the rows whose growing column is above After and at most UpTo. An empty bound is none.
type span struct {
	After string `json:"after,omitempty"`
	UpTo  string `json:"up_to,omitempty"`
}

// signature changes when marks and counts can no longer be compared with earlier ones.
func (t *Table) signature() string {
	sum := sha256.Sum256([]byte(t.From + "\x00" + t.Growing + "\x00" + t.Type + "\x00" + strings.Join(t.Key, ",")))
	return hex.EncodeToString(sum[:8])
}

// mark returns the column with the 24 hexadecimal digits of a row's mark.
func (t *Table) mark() string {
	return "concat(left(" + t.Hash(append([]string{t.Growing}, t.Key...)) + ", 16), left(" + t.Hash(t.Values) + ", 8)) AS mark"
}

func (t *Table) selecting(what string, s span) string {
	query := "SELECT " + what + " FROM " + t.From + " WHERE " + t.Growing + " IS NOT NULL"
	if s.After != "" {
		query += " AND " + t.Growing + " > " + t.Literal(s.After)
	}
	if s.UpTo != "" {
		query += " AND " + t.Growing + " <= " + t.Literal(s.UpTo)
	}
	return query
}

func (t *Table) counting(s span) string { return t.selecting("count(*)", s) }

// counted returns how many rows there are at present of those that a note counts.
func (t *Table) counted(ctx context.Context, n note) (int64, error) {
	if n.Floor == "" {
		return 0, nil
	}
	text, err := t.text(ctx, t.counting(span{n.Base, n.Floor}))
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(text, 10, 64)
}

// descending returns the greatest value of a span behind so many rows, "" if it has no more rows.
func (t *Table) descending(ctx context.Context, s span, behind int64) (string, error) {
	return t.Value(ctx, fmt.Sprintf("%s ORDER BY 1 DESC LIMIT 1 OFFSET %d", t.selecting(t.Growing, s), behind))
}

// reaches reports whether some row has that value or a greater one.
func (t *Table) reaches(ctx context.Context, value string) (bool, error) {
	if value == "" {
		return true, nil
	}
	found, err := t.Value(ctx, t.selecting(t.Growing, span{})+" AND "+t.Growing+" >= "+t.Literal(value)+" ORDER BY 1 DESC LIMIT 1")
	return found != "", err
}

// text returns the only row of a query.
func (t *Table) text(ctx context.Context, query string) (text string, err error) {
	err = t.each(ctx, query, func(row []byte, _ bool) error {
		text = string(bytes.TrimSpace(row))
		return nil
	})
	return text, err
}

func (t *Table) marks(ctx context.Context, s span, f func(mark)) error {
	return t.each(ctx, t.selecting(t.mark(), s), func(row []byte, header bool) error {
		if header {
			return nil
		}
		m, err := markOf(row)
		if err == nil {
			f(m)
		}
		return err
	})
}

// each calls f with the header and then with each row of a query, as CSV.
func (t *Table) each(ctx context.Context, query string, f func(row []byte, header bool) error) error {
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
	if err == io.EOF { // not errors.Is: an error of the connection can wrap it
		return nil
	}
	return err
}

var errMark = errors.New("the server has sent a row without its mark")
