package mysql

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/testenv"
	"github.com/runink/runink/tools/wait"
)

// Random statements change a chain of tables. Only the last is followed, and it is never read again.
func testRandomCascades(t *testing.T, s *testDB) {
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
		typ := pick("int", "bigint unsigned", "varchar(9)", "char(4) COLLATE utf8mb4_bin", "binary(4)")
		key := func() string {
			if strings.Contains(typ, "int") {
				return fmt.Sprint(random.IntN(8))
			}
			return fmt.Sprintf("'%s%d'", pick("k", "k", "k", "K"), random.IntN(8))
		}
		foreignKey := func(column, parent string) string {
			return fmt.Sprintf(", FOREIGN KEY (%s) REFERENCES %s (id) ON DELETE %s", column, parent, pick("CASCADE", "CASCADE", "SET NULL"))
		}
		var statements []string
		tables := []string{"a", "b", "c", "t"}
		for i, name := range tables {
			create := fmt.Sprintf("CREATE TABLE %s (id %s PRIMARY KEY, p %[2]s, q %[2]s", name, typ)
			if i > 0 {
				create += foreignKey("p", tables[i-1]) + " ON UPDATE " + pick("CASCADE", "SET NULL") + pick("", foreignKey("q", pick("a", name)))
			}
			statements = append(statements, create+")")
		}
		t.Log(statements)
		db := s.fresh(t, statements...)
		try := func(format string, args ...any) {
			const duplicateKey, referenced, noParent = 1062, 1451, 1452
			if err := db.admin.exec(t.Context(), fmt.Sprintf(format, args...)); err != nil && !hasNumber(err, duplicateKey, referenced, noParent) {
				t.Fatal(err)
			}
		}
		fill := func() {
			for i := range 60 {
				try("INSERT INTO %s VALUES (%s, %s, %s)", tables[i/15], key(), key(), pick("NULL", key()))
			}
		}
		fill()
		f := db.follow(t, pick("t id p q", "t id"))
		f.catchUp()
		for round := range 8 {
			fill()
			try("UPDATE %s SET p = %s WHERE id = %s", pick(tables...), key(), key())
			try("SET foreign_key_checks = %t", round != 5)
			for range 2 {
				try("DELETE FROM %s WHERE id IN (%s, %s)", pick(tables...), key(), key())
				try("REPLACE INTO a (id) VALUES (%s)", key())
				for _, name := range tables {
					try("UPDATE %s SET id = %s WHERE id = %s", name, key(), key())
				}
			}
			try("SET foreign_key_checks = 1")
			f.verify()
			if round == 3 {
				f.reconnect()
			}
		}
		f.wantSnapshots(1)
		f.stream.Close()
	}
}

// The primary leaves cascades to InnoDB, as servers before MySQL 9.6 do. Its replica then does the same, whatever its
// own setting is.
func TestCascadesOnReplica(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	primary := startLoggingServer(t, 1, "--loose-innodb-native-foreign-keys=ON").fresh(t)
	primary.resetLog(t)
	replica := primary.startReplica(t)
	replicate := func(statements ...string) {
		t.Helper()
		primary.exec(t, statements...)
		wait.For(t.Context(), t, "the replica", func() error { return errUnlessEqual(replica.gtids(t), primary.gtids(t)) })
	}
	replicate("CREATE TABLE a (id int PRIMARY KEY)", "CREATE TABLE t (id int PRIMARY KEY, p int, FOREIGN KEY (p) REFERENCES a (id) ON DELETE CASCADE)",
		"INSERT INTO a VALUES (1), (2), (3), (4)", "INSERT INTO t VALUES (1, 1), (2, 1), (3, 2), (4, 3), (5, 4)")
	f := replica.follow(t, "t id")
	defer f.stream.Close()
	f.verify()
	replicate("DELETE FROM a WHERE id = 1")
	f.verify()
	snapshots := f.snapshots
	replicate("DELETE FROM a WHERE id = 2")
	f.verify()
	replica.exec(t, "DELETE FROM a WHERE id = 3") // as after its promotion
	f.verify()
	f.wantSnapshots(snapshots)
}

// The server finds a child by a collation that the connector cannot imitate.
func testCascadeOfAccents(t *testing.T, s *testDB) {
	for _, keys := range [][2]string{{"e", "é"}, {"é", "e"}} {
		db := s.fresh(t, "CREATE TABLE a (id varchar(9) PRIMARY KEY)", "INSERT INTO a VALUES ('"+keys[0]+"')",
			"CREATE TABLE t (id int PRIMARY KEY, p varchar(9), FOREIGN KEY (p) REFERENCES a (id) ON DELETE CASCADE)")
		f := db.follow(t, "t id")
		f.catchUp()
		db.exec(t, "BEGIN", "INSERT INTO t VALUES (1, '"+keys[1]+"'), (2, NULL)", "DELETE FROM a", "COMMIT")
		f.verify()
		f.stream.Close()
	}
}

// Parents are deleted during the snapshot and after a restart. The query does not read the foreign key.
func testCascadesInPipeline(t *testing.T, s *testDB) {
	s = s.fresh(t, "CREATE TABLE a (id int PRIMARY KEY)", "INSERT INTO a SELECT n FROM "+numbers(1000),
		"CREATE TABLE t (id int PRIMARY KEY, p int, v int, FOREIGN KEY (p) REFERENCES a (id) ON DELETE CASCADE)",
		"INSERT INTO t SELECT n, n % 1000, 1 FROM "+numbers(100_000))
	connectortest.InstallConnector(t, "mysql")
	t.Setenv("MYSQL_PWD", s.server.Password)
	dir, parents := t.TempDir(), 1000
	dsl := fmt.Sprintf(`@checkpoint(every=20ms)
Scenario: test

@source("mysql://%s@%s/shop", follow=true, table=t, name=t)

@step("sql")
"""
SELECT sum(greatest(v, 0)) AS n FROM t
"""

@sink("file://out.csv")

@dlq("file://rejected.jsonl")`, s.server.User, s.server.Address)
	for range 2 {
		r := connectortest.Start(t, dir, dsl, local.StreamOptions{State: filepath.Join(dir, "state")})
		last := parents - 100
		r.Until("the total is right", func() bool {
			if parents > last {
				parents--
				s.exec(t, fmt.Sprint("DELETE FROM a WHERE id = ", parents))
			}
			out, err := os.ReadFile(filepath.Join(dir, "out.csv"))
			return err == nil && strings.HasSuffix(string(out), fmt.Sprintf("\n%d,insert\n", 100*last))
		})
		r.Stop()
		if log := r.Log(); strings.Contains(log, "again") || strings.Contains(log, "runink.link") || !strings.Contains(log, "skips nulls here") {
			t.Errorf("want only a warning about greatest:\n%s", log)
		}
	}
}
