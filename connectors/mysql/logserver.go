package mysql

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// server is a connection to a server whose binary log is suitable for change data capture.
type server struct {
	*connection
	variables map[string]string
	charsets  map[uint64]*charset // by collation ID
}

// cdcSession keeps the connection open under backpressure. Its SQL mode accepts every stored date as a literal, and
// leaves out the modes that pad values or shorten the output of SHOW CREATE TABLE.
const cdcSession = "SET wait_timeout = " + writeTimeout + ", sql_mode = 'ALLOW_INVALID_DATES', sql_quote_show_create = 1, autocommit = 1"

// connectServer connects to an endpoint and checks the server's settings. The caller must call disconnect.
func connectServer(ctx context.Context, p *parsedEndpoint, auth string) (*server, error) {
	c, err := connect(ctx, p, auth)
	if err != nil {
		return nil, err
	}
	s := &server{connection: c, variables: map[string]string{}, charsets: map[uint64]*charset{}}
	if err = c.exec(ctx, cdcSession); err == nil {
		err = s.checkSettings(ctx)
	}
	if err != nil {
		c.disconnect()
		return nil, err
	}
	return s, nil
}

func (s *server) isMariaDB() bool { return strings.Contains(s.variables["version"], "MariaDB") }

func (s *server) flavour() string {
	if s.isMariaDB() {
		return gomysql.MariaDBFlavor
	}
	return gomysql.MySQLFlavor
}

// logsOwnCascades reports whether the server logs the rows that its own clients change through foreign keys.
func (s *server) logsOwnCascades() bool { return s.variables["innodb_native_foreign_keys"] == "OFF" }

// canonical returns the form in which the server compares a table's name.
func (s *server) canonical(n tableName) tableName {
	if s.variables["lower_case_table_names"] == "0" {
		return n
	}
	return tableName{strings.ToLower(n.Database), strings.ToLower(n.Table)}
}

// checkSettings returns an error unless the server logs complete rows, with column names and GTIDs.
func (s *server) checkSettings(ctx context.Context) error {
	for _, query := range []string{
		`SHOW GLOBAL VARIABLES WHERE variable_name LIKE 'binlog%' OR variable_name IN ('version', 'server_id', 'server_uuid', 'log_bin', 'gtid_mode',
			'log_slave_updates', 'log_replica_updates', 'wsrep_on', 'lower_case_table_names', 'innodb_native_foreign_keys')`,
		"SHOW STATUS WHERE variable_name IN ('Ssl_cipher', 'Slaves_running')",
	} {
		values, err := s.queryStrings(ctx, query)
		if err != nil {
			return err
		}
		for pair := range slices.Chunk(values, 2) {
			s.variables[pair[0]] = pair[1]
		}
	}
	if s.variables["binlog_row_metadata"] == "" {
		return connector.Invalid("upgrade to MySQL 8.0 or MariaDB 10.5, or poll the table with growing=", "the binary log of version %s has no column names", s.variables["version"])
	}
	required := []string{"log_bin=ON", "binlog_format=ROW", "binlog_row_image=FULL", "binlog_row_metadata=FULL", "binlog_row_value_options=", "gtid_mode=ON"}
	if s.variables["Slaves_running"] != "0" || s.variables["wsrep_on"] == "ON" { // only MariaDB has this off by default
		required = append(required, "log_slave_updates=ON", "log_replica_updates=ON")
	}
	var wrong, fixes []string
	for _, setting := range required {
		name, want, _ := strings.Cut(setting, "=")
		if got, exists := s.variables[name]; exists && got != want {
			wrong, fixes = append(wrong, name+"="+got), append(fixes, setting)
		}
	}
	if wrong != nil {
		return connector.Invalid("configure the server with "+strings.Join(fixes, ", ")+", or poll the table with growing=",
			"the server has %s, so its binary log does not describe every change", strings.Join(wrong, ", "))
	}
	return nil
}

// checkLogged returns an error if the server's filters keep a database out of the log.
func (s *server) checkLogged(ctx context.Context, database string) error {
	status, err := s.queryStrings(ctx, "SHOW MASTER STATUS")
	if hasNumber(err, erSyntax) {
		status, err = s.queryStrings(ctx, "SHOW BINARY LOG STATUS") // its name from MySQL 8.2 onwards
	}
	if err != nil {
		return err
	}
	if len(status) < 4 {
		return fmt.Errorf("the status of the binary log has only %d values", len(status))
	}
	only, ignored := status[2], status[3]
	if only != "" && !slices.Contains(strings.Split(only, ","), database) || only == "" && slices.Contains(strings.Split(ignored, ","), database) {
		return connector.Invalid("remove binlog_do_db and binlog_ignore_db from the server's configuration", "the binary log omits database %s", database)
	}
	return nil
}

// queryString returns the last value that a statement returns, or "" if it returns no rows.
func (s *server) queryString(ctx context.Context, statement string) (string, error) {
	values, err := s.queryStrings(ctx, statement)
	if len(values) == 0 {
		return "", err
	}
	return values[len(values)-1], err
}

// executed returns the server's current GTID position. MySQL updates it just after a transaction becomes visible,
// and MariaDB just before.
func (s *server) executed(ctx context.Context) (gomysql.GTIDSet, error) {
	query := "SELECT @@global.gtid_executed"
	if s.isMariaDB() {
		query = "SELECT @@global.gtid_binlog_pos"
	}
	text, err := s.queryString(ctx, query)
	if err != nil {
		return nil, err
	}
	return gomysql.ParseGTIDSet(s.flavour(), text)
}

// logged returns a position that includes every transaction that was visible or in the log before the call. On
// MySQL, it waits for the transactions that have a GTID but have not finished committing.
func (s *server) logged(ctx context.Context) (gomysql.GTIDSet, error) {
	if s.isMariaDB() {
		return s.executed(ctx)
	}
	var committing []string // each is NUMBER#THREAD
	for delay := time.Millisecond; ; delay = min(2*delay, time.Second) {
		text, err := s.queryString(ctx, "SELECT @@global.gtid_owned")
		if err != nil {
			return nil, err
		}
		owned := strings.FieldsFunc(text, func(r rune) bool { return r == ':' || r == ',' })
		committing = slices.DeleteFunc(owned, func(id string) bool {
			return !strings.Contains(id, "#") || committing != nil && !slices.Contains(committing, id)
		})
		if len(committing) == 0 {
			return s.executed(ctx)
		}
		if err := retry.Sleep(ctx, delay); err != nil {
			return nil, err
		}
	}
}
