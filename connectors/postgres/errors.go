package postgres

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// explain prefixes err with the operation that failed, and adds a hint.
func explain(err error, format string, args ...any) error {
	return sqldb.Explain(err, fmt.Sprintf(format, args...), "sslmode=require", serverError)
}

// serverError converts an error response from PostgreSQL, or its refusal of TLS. It returns nil for any other error.
func serverError(err error) *connector.Error {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok && strings.Contains(err.Error(), "server refused TLS connection") { // The driver has no type for this error.
		return connector.Invalid("enable TLS on the server, "+trust.OptOut("sslmode=disable"), "the server does not support TLS")
	}
	if !ok {
		return nil
	}
	message := fullMessage(pg)
	// Viewers can read the logs and errors of a cluster. The message about rounding is the connector's own.
	if os.Getenv(connector.EgressEnv) != "" && isRowError(pg) && !strings.HasPrefix(pg.ConstraintName, roundingConstraint) {
		message = strings.TrimSpace(pg.ColumnName+" "+rejectionReason(pg, "")) + "; the server's log has the details, which may quote the row"
	}
	return &connector.Error{Err: fmt.Errorf("%s (%s)", message, pg.Code), Hint: hintFor(pg), Permanent: isPermanent(pg.Code)}
}

// hintFor returns the hint for a server error, based on its SQLSTATE code.
func hintFor(e *pgconn.PgError) string {
	switch e.Code {
	case "28P01", "28000":
		return "check the user name and password, and that pg_hba.conf allows the connection; credentials come from a secret, or from PGUSER, PGPASSWORD and ~/.pgpass"
	case "3D000":
		return "check the database name"
	case "42P01", "3F000":
		return "check the table name, and qualify it as SCHEMA.TABLE"
	case "42703":
		return "check the column names"
	case "42501":
		return "ask the owner to grant the privilege to this user"
	case "57014":
		return "if statement_timeout cancelled the statement, raise it for this user"
	case "42P10":
		return "add a primary key to the table, or a unique index on exactly the columns in key="
	}
	if strings.HasPrefix(e.Code, "23") || strings.HasPrefix(e.Code, "22") {
		return "filter out such rows before the sink, or alter the table"
	}
	return ""
}

// isPermanent reports whether an error will persist until a user intervenes. The SQLSTATE classes for invalid names,
// privileges, values and statements are permanent.
func isPermanent(code string) bool {
	switch code[:min(2, len(code))] {
	case "0A", "22", "23", "28", "3D", "3F", "42", "44":
		return true
	}
	return false
}
