package paths

import (
	"fmt"

	"github.com/runink/runink/pipeline/local"
)

// regressions names the cases of the sweep that show reported bugs. Every sample includes them.
var regressions = []string{
	"sort, as built-in steps: enum",
	"group, as built-in steps: interval",
	"join, as built-in steps: interval",
	"equal, as built-in steps: uuid",
	"max, as built-in steps: list_struct",
	"part from jsonl, copied to parquet: list_struct",
	"rank from postgres, copied to rewritten table: interval",
	"part from jsonl, split: struct_list",
	"part from jsonl, after nulls: struct_list",
	"part from postgres: list_int32",
	"part from postgres: list_list",
	"count parts from jsonl: null_member",
	"any: list_float32",
	"twice: uint64",
	"unnest: list(json)",
	"part: list(uint64)",
	"unnest: list(uint64)",
	"part from postgres: struct(list(list(int32)),list(list(int32)))",
	"correlated: uint64",
	"late part: list_float32",
	"collect: float64",
	"max of two: interval",
	"less: interval",
	"keys: float64",
	"add computed from csv: list_int32",
	"add hours: time",
	"equal: uuid",
	"equal from csv: time",
	"span from csv: month_first",
	"zone from csv, copied to parquet: timestamp",
	"print: interval",
	"default: uint64",
	"copy: int128",
	"rank from csv: seventeen_digits",
	"rank from jsonl: above_int64",
	"rank from csv, written as xml: thousands_comma",
	"csv records, exchanged: word+semicolon",
	"copy from postgres: first_list_float64",
	"copy from postgres: timestamp",
	"copy from postgres-numeric: first_decimal38_0",
	"copy to arrow: list_struct",
	"suggested table: date",
	"copy from postgres, copied to csv: interval",
	"copy from postgres, copied to directories of csv: interval",
	"rank from postgres, copied to directories of avro: enum",
	"rule min from postgres: enum",
	"rule max from parquet: interval",
	"rule valid from parquet: time",
	"rule duplicates from parquet: interval",
	"rule reference from postgres: interval",
	"less, as built-in steps: time",
	"exact part from jsonl: long_member",
}

// wholePath takes a table from PostgreSQL through two SQL steps to Parquet, and checks one column of the result.
type wholePath struct{ column, want string }

var wholePaths = []testCase{
	wholePath{"items", "[{a: 10, b: 'x'}, {a: 20, b: NULL}]"},
	wholePath{"first_item", "10"},
	wholePath{"wait", "INTERVAL '1 month 10 days 36 hours'"},
	wholePath{"token", "'f0000000-0000-4000-8000-00000000000b'::UUID"},
}

func (w wholePath) label() (group, member string) { return "whole path", w.column }
func (w wholePath) tier() tier                    { return brief }
func (w wholePath) simpler() []testCase           { return nil }

func (w wholePath) check(e *env) error {
	e.reset()
	db := e.postgres()
	e.must(db.exec(e, `DROP TABLE IF EXISTS orders;
		CREATE TABLE orders (id bigint, items item[], wait interval, token uuid);
		INSERT INTO orders VALUES
			(1, ARRAY[(10, 'x'), (20, NULL)]::item[], '1 month 10 days 36 hours', 'f0000000-0000-4000-8000-00000000000b'),
			(2, '{}', '2 days', 'f0000000-0000-4000-8000-00000000000b'),
			(3, NULL, '1 year', NULL)`))
	err := e.run(pipeline(
		sourceBlock("orders", fmt.Sprintf("%q, table=orders", db.uri)),
		sqlBlock("mine", "SELECT * FROM orders WHERE token = 'F0000000-0000-4000-8000-00000000000B'"),
		sqlBlock("slow", "SELECT *, items[1].a AS first_item FROM mine WHERE wait > INTERVAL '3 days'"),
		fileSink("out.parquet"),
	), local.Options{})
	if err != nil {
		return err
	}
	got, err := e.db.table("SELECT id, " + w.column + " AS v FROM 'out.parquet'")
	if err != nil {
		return faultf(unreadable, "%v", err)
	}
	want, err := e.db.table("SELECT 1 AS id, " + w.want + " AS v")
	e.must(err)
	return e.db.compare(got, want, false)
}
