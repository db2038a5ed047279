package mysql

import (
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
)

func classify(sql string) effect {
	d := &definition{
		Name: tableName{"shop", "t"}, Columns: []field{{Name: "v"}}, Key: []field{{Name: "id"}}, Absent: []string{"LaterOn"},
		Cascades: []cascade{{Parent: tableName{"shop", "père"}}},
	}
	return effectOf(statement{tokenize(sql, true), "shop", func(n tableName) tableName { return n }}, d)
}

var statementsByEffect = map[effect][]string{
	effectNone: {
		"TRUNCATE other.t", "TRUNCATE T", "TRUNCATE t2", "DROP TABLE u /* t */", "DROP /*!40005 TEMPORARY */ TABLE IF EXISTS t", "CREATE TABLE u LIKE t",
		"ALTER TABLE t ADD x decimal(5,2) COMMENT 'a, \\'MODIFY' AFTER v, ALGORITHM=INSTANT", "/*!40000 ALTER TABLE t DISABLE KEYS */", "DROP INDEX i ON t",
		"ALTER TABLE t ADD PARTITION (PARTITION p VALUES LESS THAN (5))", "CREATE TRIGGER x AFTER DELETE ON t FOR EACH ROW DELETE FROM u",
		"INSERT INTO mysql.rds_heartbeat2 VALUES (1, 2)", "ANALYZE TABLE t UPDATE HISTOGRAM ON v", "GRANT SELECT ON t TO x", "DROP DATABASE other", "",
	},
	effectTruncate:     {"truncate t", "-- why\n# not\nTRUNCATE TABLE `shop` . \"t\"", "SET STATEMENT lock_wait_timeout=1 FOR TRUNCATE t"},
	effectUnloggedRows: {"INSERT INTO u VALUES (1)", "SELECT `shop`.`f`()", "WITH x AS (SELECT 1) DELETE FROM t", "UPDATE mysql.user, t SET v = 1"},
	effectRedefine: {
		"ALTER TABLE t ADD x int, DROP V", "ALTER TABLE t ADD later_on int", "ALTER IGNORE TABLE t ADD UNIQUE (v)", "ALTER TABLE t TRUNCATE PARTITION p",
		"ALTER TABLE u EXCHANGE PARTITION p WITH TABLE t", "ALTER TABLE u RENAME TO shop.t", "ALTER TABLE t IMPORT TABLESPACE", "DROP INDEX `PRIMARY` ON t",
		"ALTER TABLE t CONVERT TO CHARACTER SET latin1", "rename /* gh-ost */ table `shop`.`t` to `shop`.`_t_del`", "CREATE OR REPLACE TABLE t (x int)",
		"DROP SCHEMA IF EXISTS shop", "ALTER TABLE p\xe8re ADD FOREIGN KEY (x) REFERENCES g (x) ON DELETE CASCADE", "DROP TABLE u,t",
	},
}

func TestStatementEffects(t *testing.T) {
	for want, statements := range statementsByEffect {
		for _, sql := range statements {
			if got := classify(sql); got != want {
				t.Errorf("%s has effect %d, want %d", sql, got, want)
			}
		}
	}
}

func FuzzStatement(f *testing.F) {
	for _, sql := range statementsByEffect[effectRedefine] {
		f.Add(sql)
	}
	f.Fuzz(func(_ *testing.T, sql string) {
		classify(sql)
		parseCascades(tokenize(sql, false), "shop")
	})
}

func TestEndlessRepairsStop(t *testing.T) {
	r := &cdcReader{changes: make([]connector.Changes, 1)}
	table := &followedTable{tableState: &tableState{Stage: stageScanning}, restarts: maxRestarts}
	if err := r.repair(causeStatement, table); err == nil || !strings.Contains(err.Error(), causeStatement) {
		t.Errorf("got %v, want an error with the cause", err)
	}
}
