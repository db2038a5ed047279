package paths

import (
	"cmp"
	"database/sql"
	"fmt"
	"strings"

	_ "github.com/go-sql-driver/mysql" // registers the driver

	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/servers"
)

// mysqlTypes holds the names that differ from DuckDB's.
var mysqlTypes = map[string]string{
	"uint8": "TINYINT UNSIGNED", "uint16": "SMALLINT UNSIGNED", "uint32": "INT UNSIGNED", "uint64": "BIGINT UNSIGNED",
	"timestamp": "DATETIME(6)", "timestamptz": "TIMESTAMP(6) NULL", "text": "TEXT",
}

var mysql = &store{
	name: "mysql", tier: long, readOnly: true,
	// MySQL's BOOLEAN is an integer, and its TIME is a duration of up to 838 hours. Only MariaDB has UUID, in another order.
	substitutes: lacking(map[string]string{}, "int128", "timestamp_ns", "time", "interval", "boolean", "uuid", "list", "struct", "map"),
	fits: func(t *dataType, v *value) bool {
		switch {
		case t.is("timestamptz"):
			return v.Text > "1971" && v.Text < "2038"
		case t.is("float"):
			return isFinite(t, v) && v.Text != "-0.0" && v.Text != "3.4028235e+38"
		}
		return isFiniteTime(t, v)
	},
	write: func(e *env, t table) (string, error) {
		server := e.mysql()
		const create = "DROP TABLE IF EXISTS input; CREATE TABLE input (id BIGINT PRIMARY KEY, v %s)"
		if _, err := server.db.ExecContext(e.t.Context(), fmt.Sprintf(create, cmp.Or(mysqlTypes[t.Type.Name], t.Type.SQL))); err != nil {
			return "", err
		}
		return fmt.Sprintf("%q, table=input, sslmode=disabled, collation=binary", server.uri), server.insert(e, t)
	},
}

func (s *mysqlServer) insert(e *env, t table) error {
	rows := each(t.Rows, func(r row) string { return fmt.Sprintf("(%d, %s)", r.ID, mysqlLiteral(t.Type, r.V)) })
	_, err := s.db.ExecContext(e.t.Context(), "INSERT INTO input VALUES "+commas(rows))
	return err
}

func mysqlLiteral(t *dataType, v *value) string {
	switch {
	case v == nil:
		return "NULL"
	case t.is("binary"):
		return "X'" + v.Text[len(`\x`):] + "'"
	case t.is("timestamptz"):
		return duckdb.Quote(strings.TrimSuffix(v.Text, "+00"))
	}
	return duckdb.Quote(strings.ReplaceAll(v.Text, `\`, `\\`))
}

type mysqlServer struct {
	uri string
	db  *sql.DB
}

func (e *env) startMySQL() *mysqlServer {
	e.build("runink-connect-mysql")
	server := servers.StartMySQL(e.t, "--default-time-zone=+00:00", "--log-bin=log", "--server-id=1", "--binlog-format=ROW", "--binlog-row-metadata=FULL")
	e.t.Setenv("MYSQL_PWD", server.Password)
	db, err := sql.Open("mysql", fmt.Sprintf("%s:%s@tcp(%s)/shop?multiStatements=true", server.User, server.Password, server.Address))
	e.must(err)
	e.t.Cleanup(func() { e.must(db.Close()) })
	return &mysqlServer{fmt.Sprintf("mysql://%s@%s/shop", server.User, server.Address), db}
}
