package sql_test

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/sql"
)

func queriesIn(t testing.TB, file string) (queries []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", file))
	if err != nil {
		t.Fatal(err)
	}
	for query := range strings.Lines(string(text)) {
		if query = strings.TrimSpace(query); query != "" && !strings.HasPrefix(query, "--") {
			queries = append(queries, query)
		}
	}
	return queries
}

// copyOfTestdata returns a directory with the tables in testdata.
func copyOfTestdata(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata")); err != nil {
		t.Fatal(err)
	}
	return dir
}

// These need no DuckDB, which also lacks several of them. A result that starts with ! is part of an error.
func TestFunctionResults(t *testing.T) {
	dir := copyOfTestdata(t)
	const floats = " FROM (VALUES (1, 1::double), (2, 'inf'::double), (3, NULL), (4, 'nan'::double), (5, 2::double)) t(i, x)"
	sampled := strings.Repeat(`{"s": {"n": 1}}`+strings.Repeat(" ", infer.SampleSize/30000)+"\n", 30000)
	wider := sampled + `{"s": {"n": 1, "y": 2}}` + "\n"
	if err := os.WriteFile(filepath.Join(dir, "wider.jsonl"), []byte(wider), 0o600); err != nil {
		t.Fatal(err)
	}
	late := sampled + `{"s": {"n": 1.5}}` + "\n"
	if err := os.WriteFile(filepath.Join(dir, "late.jsonl"), []byte(late), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range [][2]string{
		{`initcap('ab cD-é1x'), lpad('a', 3), 'Ab' ~* '^a' AND 'abc' ~ 'b', 'ab' LIKE ANY (ARRAY['x%', '_b']), 5 # 1`, "Ab Cd-É1x|  a|true|true|4"},
		{`to_char(TIMESTAMP '2024-03-05 18:07:09.25', 'YYYY-MM-DD"T"HH24:MI:SS.MS FMHH12am Month FMDay MON Q IW')`, "2024-03-05T18:07:09.250 6pm March     Tuesday MAR 1 10"},
		{`to_date('5 Mar 2024', 'DD Mon YYYY'), to_timestamp('20240305 1807', 'YYYYMMDD HH24MI')::text`, "2024-03-05|2024-03-05 18:07:00+00"},
		{`date_bin('1 hour', TIMESTAMP '1969-12-31 10:10', '2001-01-01 00:30')::text, (DATE '2024-01-31' + make_interval(0, 1, mins => 2))::text`, "1969-12-31 09:30:00|2024-02-29 00:02:00"},
		{`count(DISTINCT now()), bool_and(current_date = now()::date AND now() = current_timestamp) FROM orders`, "1|true"},
		{`hour(t AT TIME ZONE 'Asia/Tokyo'), hour(z AT TIME ZONE 'Asia/Tokyo') FROM times LIMIT 1`, "9|3"},
		{`(1, NULL) = (2, 1), (1, NULL) = (1, 1), (1, NULL) < (2, 0), (1, 2) NOT IN (SELECT 1, NULL), (1, 2) NOT IN (SELECT 2, NULL), 1 = ANY (NULL::int[]), (1, NULL) IN (SELECT 1, 2)`, "false|NULL|true|NULL|true|NULL|NULL"},
		{`count(*), count(s.id) FROM orders o LEFT JOIN shops s ON (SELECT o.shop = s.id)`, "8|6"},
		{`count(*) FROM orders o FULL JOIN shops s ON s.id = (SELECT max(id) FROM shops WHERE id = o.shop)`, "9"},
		{`sum(i.price * buyer.home.floor) FROM carts, unnest(items) i WHERE 'a' = ANY (tags)`, "14"},
		{`ARRAY[1, NULL], struct_pack(a := 'x', b := ARRAY[1.5]), buyer.home FROM carts LIMIT 1`, `[1,null]|{"a":"x","b":[1.5]}|{"city":"Oslo","floor":4}`},
		{`z AT TIME ZONE 'Asia/Tokyo', t::timestamptz FROM times LIMIT 1`, "2024-03-01T03:05:30|2024-02-29T18:05:30.25Z"},
		{`x::date, x::timestamp::text, x::timestamptz::text, hour(TIMESTAMP '2024-01-01 00:30:00-08') FROM (VALUES ('2024-01-01T00:30:00+08:00')) t(x)`, "2024-01-01|2024-01-01 00:30:00|2023-12-31 16:30:00+00|0"},
		{`date_trunc('hour', z, 'US/Pacific')::text, date_trunc('day', z, 'US/Pacific')::text FROM (VALUES (TIMESTAMPTZ '2023-11-05 01:40:00-07:00')) t(z)`, "2023-11-05 08:00:00+00|2023-11-05 07:00:00+00"},
		{`CAST(9999.9994 AS DECIMAL(7, 3)), CAST(-32768 * id AS SMALLINT), TRY_CAST(128 AS TINYINT), TRY_CAST(10 AS DECIMAL(2, 1)) FROM orders WHERE id = 1`, "9999.999|-32768|NULL|NULL"},
		{`CAST(9999.9995 AS DECIMAL(7, 3))`, "!more digits"},
		{`CAST(id * 32768 AS SMALLINT) FROM orders`, "!16 bits"},
		{`'3000000000'::int`, "!32 bits"},
		{`extract(hour FROM coalesce(INTERVAL '36 hours', NULL))`, "36"},
		{`hour(g AT TIME ZONE 'Asia/Tokyo') FROM generate_series(TIMESTAMPTZ '2024-01-01 12:00:00Z', '2024-01-01 13:00:00+01', INTERVAL '1 day') g`, "21"},
		{`max(g)::text FROM generate_series(DATE '2024-01-01', TIMESTAMPTZ '2024-02-02 00:00:00Z', INTERVAL '1 month') g`, "2024-02-01 00:00:00+00"},
		{`sum(g) FROM range(3) a(n), generate_series(1, a.n) g`, "4"},
		{`round(1.25, n) FROM range(1, 2) a(n)`, "1.30"},
		{`median(i::hugeint) FROM range(2) t(i)`, "0.5"},
		{`sum(s.n) FROM late`, "!type in the first rows"},
		{`try_cast(note::int AS text) FROM orders`, `!cannot convert "first"`},
		{`repeat('ab', 9223372036854775807)`, "!too large"},
		{`regexp_matches(note, note || '(') FROM orders`, "!missing closing )"},
		{`make_date(2023, 2, 29)`, "!not a valid time"},
		{`regexp_extract_all('a', 'a*')`, "!empty text"},
		{`strptime(note, '%Y') FROM orders`, `!cannot convert "first"`},
		{`1 << 63`, "!overflow"},
		{`i` + floats + ` ORDER BY x DESC`, "4|2|5|1|3"},
		{`i` + floats + ` ORDER BY x DESC NULLS FIRST LIMIT 2`, "3|4"},
		{`i` + floats + ` GROUP BY i ORDER BY sum(x) DESC LIMIT 1`, "4"},
		{`i` + floats + ` GROUP BY i ORDER BY max(-x) DESC, i LIMIT 3`, "4|1|5"},
		{`count(*)` + floats + ` WHERE i > 9 ORDER BY sum(x) DESC LIMIT 1`, "0"},
		{`i FROM (SELECT i, rank() OVER (ORDER BY x DESC) r` + floats + `) WHERE r <= 1`, "4"},
		{`count(*) OVER (ORDER BY x DESC RANGE BETWEEN UNBOUNDED PRECEDING AND 1 FOLLOWING)` + floats + ` ORDER BY i`, "4|2|5|1|4"},
		{`list(i ORDER BY x DESC), arg_max(i, x), arg_min(i, x), isnan(max(x)), min(x), isnan(percentile_disc(0) WITHIN GROUP (ORDER BY x DESC))` + floats, "[4,2,5,1,3]|4|1|true|1|true"},
		{`isnan(percentile_disc(0) WITHIN GROUP (ORDER BY x DESC)), string_agg(DISTINCT x, ',' ORDER BY x DESC)` + floats, "true|nan,inf,2.0,1.0"},
		{`'x' c, 'x' d, count(*) FROM range(3) GROUP BY ROLLUP (c) ORDER BY c`, "x|x|3|NULL|x|3"},
		{`1 a, 1 b, grouping(a, b) GROUP BY CUBE (a, b) ORDER BY 3`, "1|1|0|1|NULL|1|NULL|1|2|NULL|NULL|3"},
		{`1 + 1 c, count(*) GROUP BY ROLLUP (1 + 1) HAVING c IS NULL`, "NULL|1"},
		{`count(p), count(q) FROM (SELECT v AS p, v AS q FROM range(2) t(v) GROUP BY GROUPING SETS ((p), (q)))`, "2|2"},
		{`count(p), sum(m) FROM (SELECT p, grouping(q) m FROM (SELECT v AS p, v AS q FROM range(2) t(v)) GROUP BY GROUPING SETS ((p), (q)))`, "2|2"},
		{`v AS p, v AS q FROM range(1) t(v) GROUP BY CUBE (1, 2) HAVING grouping(q) = 1 ORDER BY p`, "0|NULL|NULL|NULL"},
		{`a.v FROM range(1) a(v) JOIN range(1) b(v) USING (v) GROUP BY ROLLUP (v) ORDER BY 1`, "0|NULL"},
		{`coalesce(NULL::date, '2023-06-01 07:00:00', TIMESTAMP '2020-01-01')::text`, "2023-06-01 07:00:00"},
		{`DATE '2024-02-29' IN ('2024-02-29 07:00', TIMESTAMP '2020-01-01'), DATE '2024-02-29' BETWEEN '2024-02-29 07:00' AND TIMESTAMP '2025-01-01'`, "false|false"},
		{`to_json(struct_pack(orderNo := 4))->>'orderNo', (MAP {'orderNo': 4}).orderNo, ('{"orderNo": 4}'::json).orderNo, make_interval(DAYS => 2)::text`, "4|4|4|2 days"},
		{`to_date('01.06.69', 'DD.MM.YY'), to_date('01.06.70', 'DD.MM.YY'), year(strptime('69', '%y')), hour(to_timestamp('2024 12', 'YYYY HH12'))`, "2069-06-01|1970-06-01|1969|0"},
		{`struct_pack(TABLE => 1, end := 2, select=>3)`, `{"TABLE":1,"end":2,"select":3}`},
		{`struct_pack(a := 1, b := 'x') UNION ALL SELECT struct_pack(b := 'x', a := 1)`, `{"a":1,"b":"x"}|{"a":1,"b":"x"}`},
		{`sum(s[1].a) FROM (SELECT [struct_pack(a := 1, b := 2)] s UNION ALL SELECT [struct_pack(b := 3, a := 0.5)])`, "1.5"},
		{`struct_pack(a := 1) UNION ALL SELECT struct_pack(a := [1])`, "!struct_pack(a := s.a"},
		{`substring('foo12' FROM '[0-9]+'), substring('foobar' FROM 'o(.)b'), substring('a', 'x'), substring('a' FROM 'x*')`, "12|o|NULL|"},
		{`substring('a' FROM '(x)?a')`, "!optional"},
		{`s.* FROM wider`, "!sampled rows lack"},
		{`w.s.* FROM wider w OFFSET 30000`, "!sampled rows lack"},
		{`sum(w.s.n), max(s->>'y') FROM wider w`, "30001|2"},
		{`list_select([4, 5], [2, 3]), list_where([4, 5], [false, true]), decode(from_base64('QQ==')), hex(unbin('110')), json_typeof('[1]')`, "[5,null]|[5]|A|06|array"},
		{`json_agg(json_build_object('v', value)), json_array() FROM jsonb_array_elements_text('[1, "a", null]')`, `[{"v":"1"},{"v":"a"},{"v":null}]|[]`},
		{`1.01 = ANY ('{1.005}'), 1 = ANY ('{2, NULL}'), 1 = ANY ('{}')`, "false|NULL|false"},
		{`n // 2 FROM range(6) t (n) ORDER BY 1 OFFSET 1 FETCH FIRST 2 ROWS WITH TIES`, "0|1|1"},
		{`b FROM (SELECT ({'b': [7]}.b)[1]) t`, "7"},
		{`repeat([repeat('x', 100000)], 1000000)`, "!MiB"},
		{`(SELECT max([x + o.id + n + (SELECT 10) FOR x IN [1]][1]) FROM range(3) s(n)) FROM orders o WHERE id = 2`, "15"},
		{`sum(list_sum([i.price * buyer.home.floor FOR i IN items])) FROM carts WHERE 'a' IN tags`, "14"},
		{`list_reduce([]::int[], (a, x) -> a + x)`, "!initial value"},
		{`[x::int FOR x IN ['1', note]] FROM orders`, `!cannot convert "first"`},
		{`asin(2)`, "!not defined"},
	} {
		rows, err := run(t, dir, "SELECT "+test[0])
		var got []string
		for _, row := range rows {
			for _, value := range row {
				got = append(got, *cmp.Or(value, new("NULL")))
			}
		}
		if message, fails := strings.CutPrefix(test[1], "!"); strings.Join(got, "|") != test[1] && (!fails || err == nil || !strings.Contains(err.Error(), message)) {
			t.Errorf("%s: got %q and %v, want %s", test[0], got, err, test[1])
		}
	}
}

func TestMapsAndDeclaredMembers(t *testing.T) {
	d := newDatabase(t, map[string]string{
		"t": `SELECT i, {price: (i * 1.25)::DECIMAL(9, 2), paid: TIMESTAMP '2024-01-01 01:02:03.5', "0": i::UBIGINT} s, MAP {'a': i, 'b.c': 2} m, MAP {1: 'x'} n FROM range(3) r (i)`,
	})
	d.check(t, "SELECT s.*, s.price * 2, m['a'], m['b.c'], m['z'], n[i], map_keys(m)[2], map_values(m)[1], cardinality(m) FROM t")
}

// Like TestErrors.
func TestFunctionErrors(t *testing.T) {
	for _, test := range [][2]string{
		{"SELECT «buyer.nme FROM carts", `did you mean "name"`},
		{"SELECT «items.sku FROM carts", "unnest"},
		{"SELECT id FROM carts WHERE «unnest(sizes) > 1", "use it in FROM"},
		{"SELECT unnest(«sizes), count(*) FROM carts GROUP BY 1", "move unnest to FROM"},
		{"SELECT ['ä'], string_split('a', ',')[1], «nope", "unknown column"},
		{"SELECT ['ä'], «) FROM carts", "syntax error"},
		{"SELECT extra->«'$.a[*]' FROM orders", "without wildcards"},
		{"SELECT «strftime(day, '%Q') FROM orders", "%Q is not supported"},
		{"SELECT day «AT TIME ZONE 'Mars' FROM orders", "unknown time zone"},
		{"SELECT note «SIMILAR TO 'a%' FROM orders", "regular expression"},
		{"SELECT try_cast(note AS int), INTERVAL 3 DAY, «nope FROM orders", "unknown column"},
		{"SELECT list_filter(sizes, «1) FROM carts", "a lambda"},
		{"SELECT list_reduce(sizes, «x -> x) FROM carts", "needs 2"},
		{"SELECT [x FOR x IN «id] FROM carts", "needs a list"},
		{"SELECT [«(SELECT x) FOR x IN sizes] FROM carts", "parameter of a lambda"},
		{"SELECT [sum(«x) FOR x IN [1]]", "unknown column"},
		{"SELECT [lag(«x) OVER () FOR x IN [1]]", "unknown column"},
		{"SELECT list_reduce(['1'], (a, x) -> a, «0)", "the initial value is integer"},
		{"SELECT «(1,)", "a row as a value"},
		{"SELECT «{}", "without members"},
		{"SELECT «x, count(*) FROM (VALUES (1), (2)) t(x)", `column "x"`},
		{"SELECT 1 AS a UNION BY NAME SELECT «2", "needs a name"},
		{"SELECT (1, 2) «< (1, 2, 3)", "2 and 3 columns"},
	} {
		before, after, _ := strings.Cut(test[0], "«")
		_, err := sql.Translate(before+after, "q", catalog{})
		if e, ok := errors.AsType[*sql.Error](err); !ok || e.Offset != len(before) || !strings.Contains(e.Message+" "+e.Hint, test[1]) {
			t.Errorf("%s: got %#v, want %q at offset %d", test[0], err, test[1], len(before))
		}
	}
}
