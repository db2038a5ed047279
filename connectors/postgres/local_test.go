package postgres

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	connectors "github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func TestMain(m *testing.M) {
	connectortest.Main(m, &database{splitBlocks: 4, snapshotChunk: connector.PieceSize})
}

// install lets the test's pipelines find the connector and log in to the server.
func (s *schema) install(t *testing.T) {
	t.Helper()
	connectortest.InstallConnector(t, "postgres")
	t.Setenv("PGUSER", s.server.User)
	t.Setenv("PGPASSWORD", s.server.Password)
}

// The server receives rows while the run is in progress, but keeps none of them if the run fails.
func testFailingRun(t *testing.T, s *schema) {
	s.install(t)
	dir := t.TempDir()
	var in strings.Builder
	in.WriteString("id,text\n")
	for i := range 200_000 { // enough for the sink to send rows before the run fails
		fmt.Fprintf(&in, "%d,%060d\n", i, i)
	}
	in.WriteString("x,\n")
	if err := os.WriteFile(filepath.Join(dir, "in.csv"), []byte(in.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	s.exec(t, "CREATE TABLE failing_run.t (id int, text text)")
	dsl := "@source(\"file://in.csv\", name=\"in\", types=[\"id=int64\"], on_error=%s)\n\n@sink(\"postgres://%s/postgres\", table=failing_run.t, name=\"out\", on_error=fail)\n"
	if _, err := connectortest.Run(t, dir, fmt.Sprintf(dsl, "fail", s.server.Address)); err == nil || !strings.Contains(err.Error(), `"x"`) {
		t.Errorf(`run error = %v, want one about the value "x"`, err)
	}
	// Wait for the server to release the failed run's transaction, so that the next run is not blocked.
	s.exec(t, "SET lock_timeout = '10s'; TRUNCATE failing_run.t")
	if _, err := connectortest.Run(t, dir, fmt.Sprintf(dsl, "skip", s.server.Address)); err != nil {
		t.Error(err)
	}
	if got := s.rows(t, "SELECT count(*) FROM failing_run.t"); got != "200000\n" {
		t.Errorf("row count = %s, want 200000", got)
	}
}

// A run continues reading where the compiler's sample ended. All rows come from one snapshot, and each row appears
// exactly once.
func testReadAfterSample(t *testing.T, s *schema) {
	s.install(t)
	dir := t.TempDir()
	s.exec(t, "CREATE TABLE read_on.t AS SELECT n, repeat('x', 60) AS x FROM generate_series(1, 200000) n") // more rows than the compiler samples
	res, err := connectortest.Run(t, dir, fmt.Sprintf("@source(\"postgres://%s/postgres\", table=read_on.t, name=\"in\", on_error=fail)\n\n@step(\"aggregate\", key=[], rows=\"count()\", sum=\"sum(n)\", on_error=fail)\n\n@sink(\"file://out.csv\", name=\"out\")\n", s.server.Address))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "out.csv")); err != nil || string(got) != "rows,sum\n200000,20000100000\n" || res.Counts["in"].In != 200_000 {
		t.Errorf("output = %s, %v, counts = %+v; want each of the 200000 rows once", got, err, res.Counts)
	}
}

// Column types come from the table's definition, not from the values in its first rows.
func testKnownTypes(t *testing.T, s *schema) {
	s.install(t)
	dir := t.TempDir()
	s.exec(t, `CREATE TABLE known_types.t AS SELECT n, CASE WHEN n = 200000 THEN 0.25 ELSE n END::numeric(12,2) AS total, CASE WHEN n < 200000 THEN '17' ELSE 'R2' END AS code,
		CASE WHEN n < 200000 THEN true END AS paid, repeat('x', 60) AS x FROM generate_series(1, 200000) n; ALTER TABLE known_types.t ALTER n SET NOT NULL`)
	const dsl = `@source("postgres://%s/postgres", table=known_types.t, name="in", on_error=fail)

@step("filter", where="total < 2", on_error=fail)

@step("select", fields=["n", "total", "code", "paid"])

@sink("file://out.csv", name="out")
`
	if _, err := connectortest.Run(t, dir, fmt.Sprintf(dsl, s.server.Address)); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "out.csv")); err != nil || string(got) != "n,total,code,paid\n1,1.00,17,true\n200000,0.25,R2,\n" {
		t.Errorf("output = %s, %v; want rows 1 and 200000 with their declared types", got, err)
	}
	sample, err := connectors.FetchSample(t.Context(), connector.Endpoint{URI: "postgres://" + s.server.Address + "/postgres", Options: map[string]string{"table": "known_types.t"}}, connectors.Sampling{Size: 100})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(sample.File); err != nil {
		t.Error(err)
	}
	if c := sample.Columns; len(c) != 5 || c[0].Nullable || !c[3].Nullable || c[1].Type != "decimal(2)" || c[2].Type != "string" {
		t.Errorf("sample columns = %+v, want the table's 5 declared columns", c)
	}
}

// The pipeline decides what happens to rejected rows.
func testLocal(t *testing.T, s *schema) {
	s.install(t)
	dir := t.TempDir()
	in := "id,name,price\n1,ann,1.5\n2,\"barbara, \"\"b\"\"\",\n3,christopher,2\n-4,dan,3\n5,,4\n"
	if err := os.WriteFile(filepath.Join(dir, "in.csv"), []byte(in), 0o600); err != nil {
		t.Fatal(err)
	}
	deadLetters := filepath.Join(dir, "bad.jsonl")
	for name, tt := range map[string]struct {
		onError, dlq    string
		fails, rows     string
		wantDeadLetters string
	}{
		"dead letter": {dlq: `@dlq("file://bad.jsonl")`, rows: "1 5", wantDeadLetters: `{"kind":"refused","field":"name","step":"out","source":"out","error":"value too long for type character varying(5)","original":"{\"id\":2,\"name\":\"barbara, \\\"b\\\"\",\"price\":null}"}
{"kind":"refused","field":"name","step":"out","source":"out","error":"value too long for type character varying(5)","original":"{\"id\":3,\"name\":\"christopher\",\"price\":2}"}
{"kind":"refused","step":"out","source":"out","error":"new row for relation \"t\" violates check constraint \"t_id_check\"; Failing row contains (-4, dan, 3).","original":"{\"id\":-4,\"name\":\"dan\",\"price\":3}"}
`},
		"skip":    {onError: "on_error=skip", rows: "1 5"},
		"fail":    {onError: "on_error=fail", fails: "row 2, column name: value too long for type character varying(5) (22001); nothing was written"},
		"nothing": {fails: `sink "out" can reject rows (encode, refused), but they have no destination`},
	} {
		t.Run(name, func(t *testing.T) {
			if err := os.Remove(deadLetters); err != nil && !errors.Is(err, os.ErrNotExist) {
				t.Fatal(err)
			}
			s.exec(t, "DROP TABLE IF EXISTS local.t; CREATE TABLE local.t (id int CHECK (id > 0), name varchar(5), price numeric)")
			res, err := connectortest.Run(t, dir, fmt.Sprintf("@source(\"file://in.csv\", name=\"in\", on_error=fail)\n\n@sink(\"postgres://%s/postgres\", table=local.t, name=\"out\", %s)\n\n%s\n", s.server.Address, tt.onError, tt.dlq))
			if tt.fails != "" {
				if err == nil || !strings.Contains(err.Error(), tt.fails) {
					t.Fatalf("run error = %v, want %s", err, tt.fails)
				}
			} else if err != nil {
				t.Fatal(err)
			} else if c := res.Counts["out"]; c.In != 5 || c.Out != 2 || c.Rejected["refused"] != 3 || c.WhyRows != 2 || c.Why != "name: too long for character varying(5)" || res.Outputs[0].Rows != 2 {
				t.Errorf("counts = %+v, outputs = %+v; want 2 of 5 rows written and 3 rejected", c, res.Outputs)
			}
			if got := s.rows(t, "SELECT coalesce(string_agg(id::text, ' ' ORDER BY id), '') FROM local.t"); got != tt.rows+"\n" {
				t.Errorf("table IDs = %q, want %q", got, tt.rows)
			}
			if got, err := os.ReadFile(deadLetters); err != nil && !errors.Is(err, os.ErrNotExist) || string(got) != tt.wantDeadLetters {
				t.Errorf("read error: %v; dead letters:\n%swant\n%s", err, got, tt.wantDeadLetters)
			}
			if tt.wantDeadLetters != "" && (res.Outputs[1].Rows != 3 || res.Outputs[1].Bytes != int64(len(tt.wantDeadLetters)) || res.Counts["bad"].In != 3) {
				t.Errorf("result = %+v, want 3 dead letters", res)
			}
		})
	}
}
