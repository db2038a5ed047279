package main

import (
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// lastLine keeps what the driver logs: the cause of a broken connection is in no error.
type lastLine struct{ text string }

// Print implements mysql.Logger.
func (l *lastLine) Print(v ...any) { l.text = strings.TrimSpace(fmt.Sprint(v...)) }

// explain adds the cause to an error that only says that the connection broke.
func (l *lastLine) explain(err error) error {
	if !errors.Is(err, mysql.ErrInvalidConn) && !errors.Is(err, driver.ErrBadConn) {
		return err
	}
	if l.text == "" {
		return errors.New("the connection broke")
	}
	return fmt.Errorf("the connection broke: %s", l.text)
}

// explain says what a statement was for, and what the user can do about its error.
func explain(err error, format string, args ...any) error {
	return sqldb.Explain(err, fmt.Sprintf(format, args...), answered)
}

// answered explains what the server says itself, and what the driver says of it.
func answered(err error) *connector.Error {
	if errors.Is(err, mysql.ErrNoTLS) {
		return &connector.Error{Err: errors.New("the server has no TLS"), Hint: "turn it on there, or write sslmode=preferred", Permanent: true}
	}
	e, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		return nil
	}
	return &connector.Error{Err: fmt.Errorf("%s (%d)", e.Message, e.Number), Hint: advice(e.Number), Permanent: permanent(e)}
}

// Numbers of errors, as the manuals of both servers list them.
const (
	erDatabaseDenied   = 1044
	erAccessDenied     = 1045
	erUnknownDatabase  = 1049
	erUnknownColumn    = 1054
	erDuplicateColumn  = 1060
	erHostDenied       = 1130
	erTableDenied      = 1142
	erColumnDenied     = 1143
	erNoSuchTable      = 1146
	erSocketOnly       = 1698
	erReadOnly         = 1792
	erStatementTimeout = 1969 // of MariaDB
	erQueryTimeout     = 3024 // of MySQL
	erTLSRequired      = 3159
)

// advice returns the next step after an error, by its number.
func advice(number uint16) string {
	switch number {
	case erAccessDenied, erSocketOnly:
		return "see whether the user and the password are right, and whether the user needs a client certificate; they come from a secret, or from ~/.my.cnf and MYSQL_PWD"
	case erHostDenied:
		return "have a user made who may connect from this machine, such as 'reader'@'%'"
	case erUnknownDatabase:
		return "see whether the name of the database is right"
	case erNoSuchTable:
		return "see whether the name of the table is right, and write it as DATABASE.TABLE if it is in another one"
	case erUnknownColumn:
		return "see whether the names of the columns are right"
	case erDuplicateColumn:
		return "give each column a name of its own, by AS"
	case erDatabaseDenied, erTableDenied, erColumnDenied:
		return "have the right SELECT granted to this user"
	case erReadOnly:
		return "write a query that only reads"
	case erStatementTimeout, erQueryTimeout:
		return "have the time that a statement may take raised for this user"
	case erTLSRequired:
		return "write sslmode=required"
	}
	return ""
}

// permanent reports whether an error stays until somebody acts: what is wrong with names, rights, values and
// statements, by the classes of SQLSTATE, and by number where the class says nothing.
func permanent(e *mysql.MySQLError) bool {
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
