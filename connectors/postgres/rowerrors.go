package postgres

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/sdk/connector"
)

// SQLSTATE codes, from appendix A of the PostgreSQL manual. The first two characters are the class.
const (
	classData       = "22"
	classConstraint = "23"
	classView       = "44" // WITH CHECK OPTION
	classTrigger    = "P0" // raised by a trigger

	tooLong             = "22001"
	outOfRange          = "22003"
	notNullViolation    = "23502"
	foreignKeyViolation = "23503"
	uniqueViolation     = "23505"
	exclusionViolation  = "23P01"
	programLimit        = "54000" // a value that is too large for an index
)

// isRowError reports whether an error concerns a row, rather than the table, the user or the connection.
func isRowError(err error) bool {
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

// rejectionReason describes why a row was rejected, without quoting any of its values. typeName is the column's
// type, or "" if it is unknown.
func rejectionReason(e *pgconn.PgError, typeName string) string {
	withType := func(text string) string {
		if typeName == "" {
			return text
		}
		return text + " for " + typeName
	}
	if column, ok := strings.CutPrefix(e.ConstraintName, roundingConstraint); ok {
		return "would be rounded in column " + column
	}
	if name := e.ConstraintName; name != "" && e.Code != notNullViolation {
		switch e.Code {
		case foreignKeyViolation:
			return "references a row that does not exist, violating constraint " + name
		case uniqueViolation:
			return "duplicates an existing key, violating constraint " + name
		}
		return "violates constraint " + name
	}
	switch {
	case e.Code == tooLong:
		return withType("too long")
	case e.Code == outOfRange:
		return withType("out of range")
	case e.Code == notNullViolation:
		return "is missing"
	case e.Code[:2] == classData:
		return withType("invalid value")
	case e.Code[:2] == classTrigger:
		return "rejected by a trigger"
	}
	return "rejected with SQLSTATE " + e.Code
}

// fullMessage returns the message of a PostgreSQL error together with its detail.
func fullMessage(e *pgconn.PgError) string {
	if column, ok := strings.CutPrefix(e.ConstraintName, roundingConstraint); ok {
		return "column " + column + " would round a value, because its type is narrower than in the source; widen it, or set round=true on the sink"
	}
	if e.Detail == "" {
		return e.Message
	}
	return e.Message + "; " + e.Detail
}

// copyContext matches the error context in which PostgreSQL reports the line and column that COPY rejected.
var copyContext = regexp.MustCompile(`(?m)^COPY .+?, line (\d+)(?:, column (.+?))?(?:: |$)`)

// lineOf returns the line number of a rejected row in the COPY data. It returns false if PostgreSQL did not report
// one.
func lineOf(e *pgconn.PgError) (int, bool) {
	match := copyContext.FindStringSubmatch(e.Where)
	if match == nil {
		return 0, false
	}
	line, err := strconv.Atoi(match[1])
	return line, err == nil
}

// columnOf returns the column that caused a row to be rejected, or "" if no single column did.
func columnOf(e *pgconn.PgError) string {
	if match := copyContext.FindStringSubmatch(e.Where); match != nil && match[2] != "" {
		return match[2]
	}
	return e.ColumnName
}

// failedRowIndex returns the index of the copied row that caused err. If PostgreSQL did not report a line, it
// returns 0 and false.
func failedRowIndex(err error, rows []row) (index int, known bool) {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return 0, false
	}
	line, known := lineOf(e)
	if !known {
		return 0, false
	}
	for nextLine := 2; index < len(rows); index++ { // line 1 is the header
		if nextLine += bytes.Count(rows[index].text, []byte{'\n'}); nextLine > line {
			return index, true
		}
	}
	return 0, false
}

// locateRowError adds the number of the rejected row to err, if it is known. Rows are numbered from 1 across all
// parts.
func locateRowError(err error) error {
	e, ok := errors.AsType[*pgconn.PgError](err)
	partErr, copied := errors.AsType[*partError](err)
	if !ok || !copied {
		return err
	}
	line, known := lineOf(e)
	if !known {
		return err
	}
	return withRowNumber(err, partErr.rowsBefore+rowAtLine(partErr.part, line))
}

// withRowNumber prefixes an error with the row number and, if known, the column.
func withRowNumber(err error, row int64) error {
	text := fmt.Sprintf("row %d", row)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && columnOf(e) != "" {
		text += ", column " + columnOf(e)
	}
	return explain(err, "%s", text)
}

// rowAtLine returns the 1-based number of the row that contains the given line of a CSV file with a header.
func rowAtLine(part *connector.Part, line int) (row int64) {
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

// errNothingWritten wraps a row error for an all-or-nothing sink, to tell the user that no rows were written.
func errNothingWritten(err error) error {
	e, ok := errors.AsType[*connector.Error](err)
	if !ok {
		if e = serverError(err); e == nil {
			return err
		}
	}
	return &connector.Error{
		Err: fmt.Errorf("%w; nothing was written", e.Err), Permanent: true,
		Hint: "alter the table, or skip such rows: use on_error=dlq to send them to a @dlq, or use on_error=skip",
	}
}
