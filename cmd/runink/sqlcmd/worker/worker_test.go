package worker

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
)

// answer runs a query in this process, for a herd with the tables t, shop.t and shop.u. It returns the names and the rows.
func answer(t *testing.T, text string, params ...string) string {
	t.Helper()
	dir := t.TempDir()
	t.Chdir(dir)
	schema := json.RawMessage(`{"fields": [{"name": "n", "type": "int32"}, {"name": "price", "type": "decimal(2)"}]}`)
	listing, err := json.Marshal([]Table{{Name: "shop.t", Schema: schema}, {Name: "shop.u", Schema: schema}, {Name: "t", Bytes: 20480, Schema: schema}})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	session := pgcatalog.Session{Database: "dev", User: "o'neil", SearchPath: []string{"none", "public", "shop"}, Settings: map[string]string{"timezone": "UTC"}}
	q := newQuery(&Request{Session: session, Text: text, Params: params, Dir: dir, Memory: 1 << 30, Disk: 1 << 30}, json.NewDecoder(bytes.NewReader(listing)), &out)
	if err := q.execute(t.Context()); err != nil {
		e := RunError(err)
		return fmt.Sprintf("%s at %d", e.Code, e.Position)
	}
	var lines []string
	for out.Len() > 0 {
		kind, body, err := ReadMessage(&out, nil)
		var (
			columns []Column
			row     pgproto3.DataRow
			cells   []string
		)
		switch kind {
		case KindColumns:
			err = json.Unmarshal(body, &columns)
		case KindRow:
			err = row.Decode(body)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range columns {
			cells = append(cells, c.Name)
		}
		for _, value := range row.Values {
			cells = append(cells, string(value))
		}
		if cells != nil {
			lines = append(lines, strings.Join(cells, "|"))
		}
	}
	return strings.Join(lines, ";")
}

func TestQueries(t *testing.T) {
	for _, test := range [][2]string{
		{"SELECT 7 / 2, 1 a, 2 a, 'x'::text, nullif(1, 2), (SELECT 1 b), CASE WHEN true THEN 1 END", "?column?|a|a|text|nullif|b|case;3|1|2|x|1|1|1"},
		{"SELECT {'a': [1.5]} s, [[1], [2, 3]] l, ['a b', NULL] t", `s|l|t;{"a":[1.5]}|[[1],[2,3]]|{"a b",NULL}`},
		{"SELECT user, current_schema(), current_schemas(false) s, current_setting('TimeZone') z", "user|current_schema|s|z;o'neil|public|{public,shop}|UTC"},
		{"SELECT oid::regclass FROM pg_class WHERE relname IN ('t', 'u') ORDER BY oid::regclass::text", "oid;shop.t;t;u"},
		{`SELECT '"shop".u'::regclass::text a, to_regclass('v') b, 'integer'::regtype::oid c, pg_size_pretty(pg_table_size('t')) d`, "a|b|c|d;u||23|20 kB"},
		{"SELECT format_type(atttypid, atttypmod) t FROM pg_attribute WHERE attrelid = 't'::regclass ORDER BY attnum", "t;integer;numeric(18,2)"},
		{"SELECT typreceive FROM pg_type WHERE typreceive != 0 AND typinput = 'pg_catalog.int4in'::regproc", "typreceive;int4recv"},
		{"SELECT obj_description((SELECT max(oid) FROM pg_class)) d, has_table_privilege('t', 'insert, SELECT') s, has_table_privilege('t', 'insert') i", "d|s|i;|t|f"},
		{"SELECT (information_schema._pg_expandarray(ARRAY[5, 6])).x, generate_subscripts(ARRAY[5, 6], 1) n", "x|n;5|1;6|2"},
		{"SELECT count(*) FROM information_schema.tables WHERE table_schema ~ 'shop' COLLATE pg_catalog.default", "count;2"},
		{"SELECT now() > '2020-01-01' AS a", "a;t"},

		{"SELECT 1,\n 'v'::regclass", "42P01 at 15"},
		{"SELECT * FROM pg_catalog.v", "42P01 at 15"},
		{"SELECT version(1)", "42883 at 8"},
		{"SELECT $1", "42P02 at 8"},
		{"SELECT * FROM read('a.csv')", "0A000 at 15"},
		{"SELECT * FROM 'a.csv'", "0A000 at 15"},
		{"SELECT 1 / (n - n) FROM generate_series(1, 2) n", "22012 at 0"},
	} {
		if got := answer(t, test[0]); got != test[1] {
			t.Errorf("%s\n got %s\nwant %s", test[0], got, test[1])
		}
	}
}

func TestParameters(t *testing.T) {
	const query = "SELECT n + $1 AS a, format_type($2, NULL) AS b FROM generate_series(1, 5) AS n LIMIT $3::int"
	params := []string{"'10'", "(23)::int4", "(2)::int2"}
	if got, want := answer(t, query, params...), "a|b;11|integer;12|integer"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	p, err := newQuery(&Request{Text: query, Params: params, Dir: t.TempDir()}, nil, nil).compile(t.Context(), "-")
	if err != nil || !slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return b.Step != nil && b.Step.Kind == plan.StepLimit }) {
		t.Errorf("the plan has no limit step, which would end a scan early (%v)", err)
	}
}

func TestEverySystemRelationCanBeRead(t *testing.T) {
	listed := answer(t, "SELECT schemaname || '.' || tablename FROM pg_tables WHERE schemaname NOT IN ('public', 'shop')")
	names := strings.Split(listed, ";")[1:]
	if len(names) == 0 {
		t.Fatal(listed)
	}
	for _, name := range names {
		header, _, _ := strings.Cut(answer(t, "SELECT * FROM "+name), ";")
		if got, want := strings.Count(header, "|")+1, len(pgcatalog.Columns(name)); got != want {
			t.Errorf("%s gives %s, want %d columns", name, header, want)
		}
	}
}
