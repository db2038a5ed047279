package mysql

import (
	"fmt"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

// releasedTable repeats the transactions that the release has read, and so gives them the same GTIDs. Their times
// differ, so the server then becomes another one, as after a failover.
func releasedTable(options string) connectortest.SalesSource {
	return func(t *testing.T, _ string, capturing bool) (string, func(int)) {
		isolateEnv(t)
		t.Setenv("RUNINK_TEST_MYSQLD", "") // The stored GTIDs are MariaDB's.
		s := startLoggingServer(t, 1).fresh(t, "CREATE TABLE t (id int PRIMARY KEY, shop text NOT NULL, amount int NOT NULL, at datetime NOT NULL)")
		put := func(n int) {
			if n < 0 {
				s.exec(t, fmt.Sprint("DELETE FROM t WHERE id = ", -n))
			} else {
				s.exec(t, fmt.Sprintf("INSERT INTO t VALUES (%d, '%c', %d, '2024-05-01 10:00:%02[1]d')", n, 'a'+n%2, 10*n))
			}
		}
		for n := 1; n <= 3; n++ {
			put(n)
		}
		if !capturing {
			s.exec(t, "SET GLOBAL server_id = 2")
		}
		connectortest.InstallConnector(t, "mysql")
		t.Setenv("MYSQL_PWD", s.server.Password)
		t.Setenv("MYSQL_HOST", "127.0.0.1") // A polled source's URI must stay the same.
		t.Setenv("MYSQL_TCP_PORT", s.server.Address[len("127.0.0.1:"):])
		return fmt.Sprintf(`@source("mysql://%s@/shop", table=t, follow=true, collation=binary, name=sales%s)`, s.server.User, options), put
	}
}

func TestReleasedCursor(t *testing.T) {
	connectortest.Sales(releasedTable(", growing=id"), nil).Test(t)
}

func TestReleasedTotals(t *testing.T) { connectortest.Totals(releasedTable(""), nil).Test(t) }
