package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

func TestSQLCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"Sales.csv": "shop,price\nA,1.5\nB,\nA,2\n", "twice.csv": "n\n1\n", "twice.jsonl": `{"n":2}`, "q.sql": "SELECT n FROM other"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		args            []string
		stdout, problem string
	}{
		{[]string{"SELECT shop, sum(price) AS total FROM sales GROUP BY 1 ORDER BY 1"}, "shop  total\nA     3.5\nB     -\n", ""},
		{[]string{"SELECT shop FROM sales", "-n", "1"}, "shop\nA\n\nThe first 1 of 3 rows are shown. Use --rows, --format or --out for more.\n", ""},
		{[]string{"SELECT 1 + 1 AS two", "--out", "two.parquet"}, "", ""},
		{[]string{"SELECT 7 / 2 AS n", "--dialect=postgres"}, "n\n3\n", ""},
		{[]string{"SELECT 7 / 2 AS n", "--dialect=duckdb"}, "n\n3.5\n", ""},
		{[]string{"PIVOT read_csv('Sales.csv') ON shop USING sum(price)", "--format=csv"}, "A,B\n3.5,\n", ""},
		{[]string{"SELECT n, p.* FROM 'twice.csv', (PIVOT (PIVOT sales ON shop USING count(*) GROUP BY price) ON a GROUP BY b) p ORDER BY b"}, "n  B  0  1\n1  0  0  2\n1  1  1  0\n", ""},
		{[]string{"PIVOT sales ON shop::int"}, "", "cannot convert"},
		{[]string{"PIVOT (FROM sales WHERE price > 9) ON shop"}, "", "has no values"},
		{[]string{"PIVOT sales ON shop", "--dsl"}, "", "PIVOT without its values"},
		{[]string{"SELECT 1", "--dialect=oracle"}, "", "is not one of"},
		{[]string{"SELECT * FROM two"}, "two\n2\n", ""},
		{[]string{"-f", "q.sql", "--table", "Other=twice.jsonl"}, "n\n2\n", ""},
		{[]string{"SELECT * FROM twice"}, "", `query:1:15: error[E220]: unknown table "twice"`},
		{[]string{"SELECT shop::int FROM sales"}, "", "query:1:8"},
		{[]string{"SELECT * FROM sales", "--out", "Sales.csv"}, "", "Sales.csv"},
		{[]string{"SELECT shop FROM sales WHERE shop = ${s}", "-p", "s=' OR ''='"}, "shop\n", ""},
		{[]string{"SELECT ${a} + 1 AS a, ${b} AS b, length(${c}) AS c", "-p", "a=2", "-p", "b=007", "-p", "c:string=10"}, "a  b    c\n3  007  2\n", ""},
		{[]string{"SELECT ${a}", "-p", "a:int=x"}, "", "--param a"},
		{[]string{"SELECT ${a}", "-p", "a:blob=x"}, "", `"blob" is not one of`},
		{[]string{"SELECT 1 AS a, 2 AS b", "--format", "csv", "--out-key", "delimiter=;"}, "a;b\n1;2\n", ""},
		{[]string{"EXPLAIN SELECT * FROM twice"}, "", "query:1:23: error"},
		{[]string{"EXPLAIN SELECT 1", "--dsl"}, "", "cannot be combined"},
		{[]string{"SELECT '\n\"\"\"\n' AS a", "--dsl"}, "", "doc string"},
		{[]string{"SELECT 1", "--context", "prod"}, "", "require --herd"},
		{nil, "", "specify either a query or --file"},
	} {
		stdout, stderr, status := runink(t, "", append([]string{"sql"}, tt.args...)...)
		if stdout != tt.stdout || !strings.Contains(stderr, tt.problem) || (status == 0) != (tt.problem == "") {
			t.Errorf("%q: got %q, %q and status %d; want %q and %q", tt.args, stdout, stderr, status, tt.stdout, tt.problem)
		}
	}
}

func TestLanguageVersionsOnTheCommandLine(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "prices.csv", "p\n1.1\n1.10\n")
	query := func(flags ...string) []string {
		return append([]string{"sql", "SELECT count(*) AS n FROM (SELECT p FROM prices GROUP BY p) s", "--format=csv"}, flags...)
	}
	for _, tt := range []struct {
		args  []string
		want  string
		fails bool
	}{
		{query(), "n\n2\n", false},
		{query("--language=0.4"), "language 0.4 is no longer supported", true},
		{query("--language=0.5"), "n\n2\n", false},
		{query("--dialect=postgres", "--dsl"), "@dialect(postgres)", false},
		{query("--language=9"), "unknown language version", true},
		{query("--language="), "unknown language version", true},
	} {
		if stdout, stderr, status := runink(t, "", tt.args...); !strings.Contains(stdout+stderr, tt.want) || (status != 0) != tt.fails {
			t.Errorf("%q: got %q, %q and status %d; want %q", tt.args, stdout, stderr, status, tt.want)
		}
	}
	if _, err := runCommand(t, query("--language=0.4")...); !strings.Contains(errs.HintOf(err), `read "Upgrade steps" in CHANGELOG.md`) {
		t.Errorf("got %v with the hint %q, want the upgrade step", err, errs.HintOf(err))
	}
}

func TestSQLKeepsValuesOrSaysWhyNot(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "days.csv", "d,t\n2024-01-02,2024-01-02 10:00:00\n")
	saveByRename(t, "uneven.csv", "a,b,c\n2024-01-01 9:00:00,2024/9/1,2024-9-1\n2024-01-01 10:00:00,2024/10/1,2024-10-01\n")
	saveByRename(t, "nan.csv", "a,b,c\n1.5,1,nan\nNaN,NaN,2.5\n")
	saveByRename(t, "four.csv", "i\n2\n4\n1\n3\n")
	saveByRename(t, "ragged.csv", "a,b\n1,2\n3,4\n5,6,7\n")
	mustRunCommand(t, "sql", `SELECT v, ARRAY[v] AS l FROM (SELECT struct_pack(x := 1) AS v) s`, "--out", "parts/1.parquet")
	mustRunCommand(t, "sql", `SELECT v, ARRAY[v] AS l FROM (SELECT struct_pack("X" := 2) AS v) s`, "--out", "parts/2.parquet")
	for _, tt := range []struct{ query, flags, value, message string }{
		{"0.2 + ${p} = 0.3", "-p p=0.1", "true", ""},
		{"0.2 + ${p} = 0.3", "-p p:float=0.1", "false", ""},
		{"${p}::decimal(30,2)", "-p p=-1234567890123456.78", "-1234567890123456.78", ""},
		{"${p} + 1", "-p p=12345678901234567890", "12345678901234567891", ""},
		{"${p} = 1000", "-p p=1e3", "true", ""},
		{"${p}", "-p p=0.1 --dsl", "", "p:string=0.1"},
		{"count(*) FROM days WHERE d = ${p}", "-p p=2024-01-02", "1", ""},
		{"t BETWEEN ${p} AND '2025-01-01' FROM days", "-p p=2024-01-02", "true", ""},
		{"d IN (${p}, '2025-01-01') AND coalesce(${p}, d) = d FROM days", "-p p=2024-01-02", "true", ""},
		{"d = ${p} FROM days", "-p p=soon", "", "soon"},
		{"year(now())", "-p run_started=2020-05-01T00:00:00Z", "2020", ""},
		{"i FROM four ORDER BY i DESC LIMIT ${n}", "-p n=2", "4\n3", ""},
		{"i FROM four LIMIT ${n}", "-p n=2", "2\n4", ""},
		{"i FROM four ORDER BY i LIMIT 2 OFFSET ${n}", "-p n=1", "2\n3", ""},
		{"i FROM four ORDER BY i OFFSET ${n}", "-p n=3", "4", ""},
		{"i FROM four ORDER BY i LIMIT ${n} OFFSET 3", "-p n=9223372036854775807", "4", ""},
		{"count(*) FROM (SELECT i FROM four LIMIT ${n}) s", "-p n=0", "0", ""},
		{"i FROM (SELECT i FROM four ORDER BY i LIMIT ${n}) s WHERE i > 1", "-p n=2", "2", ""},
		{"sum((SELECT b.i FROM four b WHERE b.i > a.i ORDER BY b.i LIMIT ${n})) FROM four a", "-p n=1", "9", ""},
		{"1 LIMIT ${n}", "-p n=-1", "", "must not be negative"},
		{"1 LIMIT ${n}", "-p n=all", "", "whole number"},
		{"v.x FROM parts", "", "", "ambiguous"},
		{"v['X'] FROM parts", "", "", "ambiguous"},
		{"l[1].x FROM parts", "", "", "ambiguous"},
		{"sum(coalesce(v->>'x', v->>'X')::int) FROM parts", "", "3", ""},
		{"hour(max(strptime(a, '%Y-%m-%d %H:%M:%S'))) FROM uneven", "", "10", `"2024-01-01 9:00:00", compare`},
		{"count(b) FROM uneven", "", "2", `"2024/9/1", compare`},
		{"count(c) FROM uneven", "", "2", `"2024-9-1", compare`},
		{"count(a) FROM nan", "", "1", `NaN in column "a"`},
		{"count(b) FROM nan", "", "1", `NaN in column "b"`},
		{"count(c) FROM nan", "", "1", `nan in column "c"`},
		{"count(a::double) FROM read('nan.csv', types => ARRAY['a=string', 'b=string', 'c=string'])", "", "2", ""},
		{`count(a) FROM read('nan.csv', "null" => ARRAY['NaN', 'nan'])`, "", "1", ""},
		{"a FROM read('nan.csv', types => ARRAY['a=int64'])", "", "", "types => ARRAY['a=float64']"},
		{"a FROM ragged", "", "", "correct the file"},
		{"'nan'::double", "--out bad.csv", "", "isfinite(x)"},
		{"'inf'::double", "--out bad.jsonl", "", "isfinite(x)"},
		{"'nan'::double::text", "--format csv", "nan", ""},
		{"b::int FROM uneven", "", "", "TRY_CAST"},
	} {
		var stdout, stderr strings.Builder
		args := append([]string{"sql", "SELECT " + tt.query}, strings.Fields(tt.flags)...)
		root := rootCmdFor(args)
		root.SetArgs(args)
		root.SetOut(&stdout)
		root.SetErr(&stderr)
		err := root.ExecuteContext(t.Context())
		if err != nil {
			errs.Print(&stderr, err, "runink sql") // includes the hint
		}
		_, value, _ := strings.Cut(strings.TrimSpace(stdout.String()), "\n")
		if value != tt.value || (err == nil) != (value != "") || !strings.Contains(stderr.String(), tt.message) || tt.message == "" && stderr.Len() > 0 {
			t.Errorf("%s %s: got %q and %q; want %q and %q", tt.query, tt.flags, value, stderr.String(), tt.value, tt.message)
		}
	}
}

// saveByRename writes a file as many editors do.
func saveByRename(t *testing.T, name, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name+"~", []byte(text), 0o600), os.Rename(name+"~", name)); err != nil {
		t.Fatal(err)
	}
}

func TestSQLTableNeedsNoTemporaryFile(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "many.csv", "n\n"+strings.Repeat("1\n", 10_000))
	t.Setenv("TMPDIR", "many.csv")
	if out, stderr, _ := runink(t, "", "sql", "SELECT n FROM many", "-n", "2"); !strings.HasPrefix(out, "n\n1\n1\n\nThe first 2 of 10000 rows") {
		t.Errorf("got %q and %q", out, stderr)
	}
}

func TestSQLStatementsFromStdin(t *testing.T) {
	for _, tt := range []struct{ script, stdout, problem string }{
		{"SELECT ';' AS a;; -- ;\nSELECT\n2 AS b", "a\n;\nb\n2\n", ""},
		{"\nSELECT 1 AS a; SELECT nope; SELECT 3;", "a\n1\n", "stdin:2:23: error"},
		{"SELECT 1 AS a; /* SELECT 2;", "a\n1\n", "E220"},
	} {
		stdout, stderr, status := runink(t, tt.script, "sql")
		if stdout != tt.stdout || !strings.Contains(stderr, tt.problem) || (status == 0) != (tt.problem == "") {
			t.Errorf("%q: got %q, %q and status %d; want %q and %q", tt.script, stdout, stderr, status, tt.stdout, tt.problem)
		}
	}
}

func TestSQLExplain(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "sales.csv", "shop\nA\nB\nA\n")
	for query, want := range map[string]string{
		"EXPLAIN SELECT shop::int FROM sales":                         `^BLOCK +ESTIMATED +STEP\nquery .* 3 +└─ read sales.csv\n$`,
		"explain analyze SELECT shop, count(*) FROM sales GROUP BY 1": `ROWS +TIME +STEP\nquery +\S+ +2 .*aggregate per shop.* 3 +[\d.]+ms +└─ read sales.csv\n$`,
	} {
		if out, stderr, _ := runink(t, "", "sql", query); !regexp.MustCompile("(?s)" + want).MatchString(out) {
			t.Errorf("%s:\n%s%s", query, out, stderr)
		}
	}
}

func TestSQLAsPipeline(t *testing.T) {
	t.Chdir(t.TempDir())
	saveByRename(t, "Result.csv", "n\n1\n2\n3\n")
	args := []string{"sql", "select a.n, ${s} || 'x\n y' as s from result a join RESULT b using (n) where a.n > ${n} order by 1", "-p", "n=1", "-p", `s="\`}
	want := mustRunCommand(t, append(args, "--format", "csv")...)
	saveByRename(t, "p.dsl", mustRunCommand(t, append(args, "--dsl")...))
	mustRunCommand(t, "run", "--local", "p.dsl")
	if got, err := os.ReadFile("out/result.csv"); err != nil || string(got) != want {
		t.Errorf("the pipeline wrote %q, %v; want %q", got, err, want)
	}
}

func TestSQLWithSecret(t *testing.T) {
	key := installKeyedConnector(t)
	const query = "SELECT fence FROM read('yard://a', secret => 'yard/key')"
	if out, stderr, _ := runink(t, "SELECT 1 AS a;"+query, "sql", "--secret", "yard/key=@"+key); out != "a\n1\nfence\n5\n" {
		t.Errorf("with the secret: got %q and %q", out, stderr)
	}
	if _, stderr, _ := runink(t, "", "sql", query); !strings.Contains(stderr, "RUNINK_SECRET_YARD_KEY") {
		t.Errorf("without the secret: got %q", stderr)
	}
}

func TestSQLInterruptCancelsTheRun(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	startInProcessCluster(t)
	mustRunCommand(t, "herd", "put", "analytics")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var stderr transcript
	args, done := []string{"sql", "SELECT 1", "--herd", "analytics"}, make(chan error, 1)
	root := rootCmdFor(args)
	root.SetArgs(args)
	root.SetErr(&stderr)
	go func() { done <- root.ExecuteContext(ctx) }()
	stderr.expect(t, "run ")
	cancel()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "cancelled") {
		t.Errorf("got %v, want a cancelled run", err)
	}
}
