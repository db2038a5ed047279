package mysql

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// driverLog keeps the last line that the driver logged. The driver logs the cause of a broken connection but does
// not include it in any error.
type driverLog struct{ lastLine string }

// Print implements mysql.Logger.
func (l *driverLog) Print(v ...any) { l.lastLine = strings.TrimSpace(fmt.Sprint(v...)) }

// explain replaces a generic broken-connection error with one that includes the logged cause.
func (l *driverLog) explain(err error) error {
	if !errors.Is(err, mysql.ErrInvalidConn) && !errors.Is(err, driver.ErrBadConn) {
		return err
	}
	if l.lastLine == "" {
		return errors.New("the connection was lost")
	}
	return fmt.Errorf("the connection was lost: %s", l.lastLine)
}

// explain prefixes err with the operation that failed, and adds a hint.
func explain(err error, format string, args ...any) error {
	return sqldb.Explain(err, fmt.Sprintf(format, args...), "sslmode=required", serverError)
}

// serverError converts an error response from the server, or the driver's ErrNoTLS. It returns nil for any other
// error.
func serverError(err error) *connector.Error {
	if errors.Is(err, mysql.ErrNoTLS) {
		return &connector.Error{Err: errors.New("the server does not support TLS"), Hint: "enable TLS on the server, " + trust.OptOut("sslmode=disabled"), Permanent: true}
	}
	e, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		return nil
	}
	message := e.Message
	if os.Getenv(connector.EgressEnv) != "" && mayQuoteRow(e) { // Viewers can read the logs and errors of a cluster.
		message = "invalid value; a local run shows the details, which may quote the row"
	}
	return &connector.Error{Err: fmt.Errorf("%s (%d)", message, e.Number), Hint: hintFor(e.Number), Permanent: isPermanent(e)}
}

// mayQuoteRow reports whether an error concerns a value or a constraint, or was raised by a stored function.
func mayQuoteRow(e *mysql.MySQLError) bool {
	return slices.Contains([]string{"22", "23", "45"}, string(e.SQLState[:2])) || e.Number == erWrongValue || e.Number == erWrongArgument
}

// Error numbers, from the MySQL and MariaDB manuals.
const (
	erDatabaseDenied    = 1044
	erAccessDenied      = 1045
	erUnknownDatabase   = 1049
	erUnknownColumn     = 1054
	erDuplicateColumn   = 1060
	erSyntax            = 1064
	erHostDenied        = 1130
	erTableDenied       = 1142
	erColumnDenied      = 1143
	erNoSuchTable       = 1146
	erPrivilegeDenied   = 1227
	erLogUnavailable    = 1236
	erWrongValue        = 1366
	erWrongArgument     = 1411
	erDefinitionChanged = 1412
	erSocketOnly        = 1698
	erReadOnly          = 1792
	erStatementTimeout  = 1969 // MariaDB
	erQueryTimeout      = 3024 // MySQL
	erTLSRequired       = 3159
)

// hasNumber reports whether err is a server error with one of the given numbers.
func hasNumber(err error, numbers ...uint16) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && slices.Contains(numbers, e.Number)
}

// hintFor returns the hint for a server error number.
func hintFor(number uint16) string {
	switch number {
	case erAccessDenied, erSocketOnly:
		return "check the user name and password, and whether the user needs a client certificate; credentials come from a secret, or from ~/.my.cnf and MYSQL_PWD"
	case erHostDenied:
		return "create a user that is allowed to connect from this machine, such as 'reader'@'%'"
	case erUnknownDatabase:
		return "check the database name"
	case erNoSuchTable:
		return "check the table name, and qualify it as DATABASE.TABLE if it is in another database"
	case erUnknownColumn:
		return "check the column names"
	case erDuplicateColumn:
		return "use AS to give each column a unique name"
	case erDatabaseDenied, erTableDenied, erColumnDenied:
		return "grant the SELECT privilege to this user"
	case erPrivilegeDenied:
		return "grant the missing privilege; change data capture needs REPLICATION SLAVE and REPLICATION CLIENT on *.*"
	case erReadOnly:
		return "use a read-only query"
	case erStatementTimeout, erQueryTimeout:
		return "raise the statement time limit for this user"
	case erTLSRequired:
		return "use sslmode=required"
	}
	return ""
}

// isPermanent reports whether an error will persist until a user intervenes. The SQLSTATE classes for invalid names,
// privileges, values and statements are permanent. If an error's class is too general, the error is matched by
// number.
func isPermanent(e *mysql.MySQLError) bool {
	switch e.Number {
	case erHostDenied, erReadOnly, erSocketOnly, erStatementTimeout, erQueryTimeout, erTLSRequired:
		return true
	}
	switch string(e.SQLState[:2]) {
	case "0A", "21", "22", "23", "28", "42":
		return true
	}
	return false
}
