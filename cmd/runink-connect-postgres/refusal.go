package main

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/sdk/connector"
)

// Codes of PostgreSQL's errors (appendix A of its manual). The first two letters are the class.
const (
	classData       = "22"
	classConstraint = "23"
	classView       = "44" // WITH CHECK OPTION
	classTrigger    = "P0" // what a trigger raises

	tooLong             = "22001"
	outOfRange          = "22003"
	notNullViolation    = "23502"
	foreignKeyViolation = "23503"
	uniqueViolation     = "23505"
	exclusionViolation  = "23P01"
	programLimit        = "54000" // a value that is too large for an index
)

// refuses reports whether an error is about a row, and not about the table, the user or the connection.
func refuses(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || len(e.Code) < 2 {
		return false
	}
	switch e.Code[:2] {
	case classData, classConstraint, classView, classTrigger:
		return true
	}
	return e.Code == programLimit
}

// reason says why a row is refused, without a value of it. kind is the type of the column, if one is known.
func reason(e *pgconn.PgError, kind string) string {
	of := func(text string) string {
		if kind == "" {
			return text
		}
		return text + " for " + kind
	}
	if name := e.ConstraintName; name != "" && e.Code != notNullViolation {
		switch e.Code {
		case foreignKeyViolation:
			return "refers to a row that does not exist, by the constraint " + name
		case uniqueViolation:
			return "there is a row with the same key, by the constraint " + name
		}
		return "breaks the constraint " + name
	}
	switch {
	case e.Code == tooLong:
		return of("too long")
	case e.Code == outOfRange:
		return of("out of range")
	case e.Code == notNullViolation:
		return "is missing"
	case e.Code[:2] == classData:
		return of("not a value")
	case e.Code[:2] == classTrigger:
		return "refused by a trigger"
	}
	return "refused with the code " + e.Code
}

// said is all that PostgreSQL says of an error.
func said(e *pgconn.PgError) string {
	if e.Detail == "" {
		return e.Message
	}
	return e.Message + "; " + e.Detail
}

// where is how PostgreSQL names the place of a row that COPY refuses.
var where = regexp.MustCompile(`(?m)^COPY .+?, line (\d+)(?:, column (.+?))?(?:: |$)`)

// lineOf returns the line of a refused row in what was copied, false if PostgreSQL does not tell.
func lineOf(e *pgconn.PgError) (int, bool) {
	found := where.FindStringSubmatch(e.Where)
	if found == nil {
		return 0, false
	}
	line, err := strconv.Atoi(found[1])
	return line, err == nil
}

// columnOf returns the column that a row is refused for, "" if it is none or several.
func columnOf(e *pgconn.PgError) string {
	if found := where.FindStringSubmatch(e.Where); found != nil && found[2] != "" {
		return found[2]
	}
	return e.ColumnName
}

// culprit returns which of the rows that were copied an error is about. If PostgreSQL does not tell, it is the first.
func culprit(err error, rows []row) (at int, told bool) {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return 0, false
	}
	line, told := lineOf(e)
	if !told {
		return 0, false
	}
	for next := 2; at < len(rows); at++ { // behind the header
		if next += bytes.Count(rows[at].text, []byte{'\n'}); next > line {
			return at, true
		}
	}
	return 0, false
}

// located says which row the server refuses, if that is known. Rows are counted from 1 over all parts.
func located(err error) error {
	e, ok := errors.AsType[*pgconn.PgError](err)
	in, copied := errors.AsType[*partError](err)
	if !ok || !copied {
		return err
	}
	line, told := lineOf(e)
	if !told {
		return err
	}
	return named(err, in.before+rowAt(in.part, line))
}

// named adds the number and the column of a row to an error.
func named(err error, row int64) error {
	text := fmt.Sprintf("row %d", row)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && columnOf(e) != "" {
		text += ", column " + columnOf(e)
	}
	return explain(err, "%s", text)
}

// rowAt returns the number of the row, from 1, that has a line of a CSV file with a header.
func rowAt(part *connector.Part, line int) (row int64) {
	r := csv.NewReader(io.NewSectionReader(part, 0, part.Size))
	r.ReuseRecord, r.LazyQuotes, r.FieldsPerRecord = true, true, -1
	for {
		if _, err := r.Read(); err != nil {
			return row - 1
		}
		if start, _ := r.FieldPos(0); start > line {
			return row - 1
		}
		row++
	}
}

// unwritten tells a user who wants all rows or none what became of them.
func unwritten(err error) error {
	e, ok := errors.AsType[*connector.Error](err)
	if !ok {
		if e = answered(err); e == nil {
			return err
		}
	}
	return &connector.Error{
		Err: fmt.Errorf("%w; nothing was written", e.Err), Permanent: true,
		Hint: "change the table, or leave such rows out: send them to a @dlq by on_error=dlq, or write on_error=skip",
	}
}
