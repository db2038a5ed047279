package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// explain says what a statement was for, and what the user can do about its error.
func explain(err error, format string, args ...any) error {
	return sqldb.Explain(err, fmt.Sprintf(format, args...), answered)
}

// answered explains what PostgreSQL says itself.
func answered(err error) *connector.Error {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return nil
	}
	return &connector.Error{Err: fmt.Errorf("%s (%s)", said(pg), pg.Code), Hint: advice(pg), Permanent: permanent(pg.Code)}
}

// advice returns the next step after an error, by its code.
func advice(e *pgconn.PgError) string {
	switch e.Code {
	case "28P01", "28000":
		return "see whether the user and the password are right, and whether pg_hba.conf lets them in; they come from a secret, or from PGUSER, PGPASSWORD and ~/.pgpass"
	case "3D000":
		return "see whether the name of the database is right"
	case "42P01", "3F000":
		return "see whether the name of the table is right, and write it as SCHEMA.TABLE"
	case "42703":
		return "see whether the names of the columns are right"
	case "42501":
		return "have the owner grant the right to this user"
	case "57014":
		return "have statement_timeout raised for this user, if that ended the statement"
	case "42P10":
		return "give the table a primary key, or a unique index on just the columns of key="
	}
	if strings.HasPrefix(e.Code, "23") || strings.HasPrefix(e.Code, "22") {
		return "keep such rows out of the sink, or change the table"
	}
	return ""
}

// permanent reports whether an error stays until somebody acts: what is wrong with names, rights, values and
// statements, by the classes of PostgreSQL's codes.
func permanent(code string) bool {
	switch code[:min(2, len(code))] {
	case "0A", "22", "23", "28", "3D", "3F", "42", "44":
		return true
	}
	return false
}
