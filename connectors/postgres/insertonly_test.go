package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
)

const withoutOp = `@step("select", fields=[id, shop])` + "\n\n"

// Release 0.3 took each change for a new row if a pipeline ignored op, and later releases read a table. Each checkpoint
// keeps the meaning of its writer. Later releases refused some of the pipelines, which thus have only one checkpoint.
func TestReleasedPipelinesWithoutOperation(t *testing.T) {
	const table = `@sink("postgres:///postgres", table=shop.result, name=out`
	for name, c := range map[string]struct{ blocks, rows, asTable string }{
		"appended": {blocks: withoutOp + table + ")", rows: "1,b 2,a 3,b 4,a 5,b"},
		"filed":    {withoutOp + `@sink("file://out.csv")`, "id,shop 1,b 2,a 3,b 4,a 5,b", "id,shop,op 1,b,insert 2,a,insert 3,b,insert 4,a,insert 5,b,insert"},
		"expiring": {blocks: `@step("aggregate", key=[shop], id="count()", ttl=3650d)` + "\n\n" + table + ", mode=upsert, key=shop)", rows: "2,a 3,b"},
		"counted":  {`@step("aggregate", key=[shop], id="count()", ttl=forever)` + "\n\n" + table + ", mode=upsert, key=shop)", "2,a 3,b", "2,a 3,b"},
	} {
		var s *schema
		var put func(int)
		var asRows, hasIdentity bool
		t.Run(name, connectortest.Stored{
			Name: name,
			Begin: func(t *testing.T, releaseDir string, capturing bool) string {
				asRows = strings.HasSuffix(releaseDir, "aeef829d")
				hasIdentity = !asRows && !strings.HasSuffix(releaseDir, "7f52570b")
				if !asRows && c.asTable == "" {
					t.Skip("only release 0.3 wrote this checkpoint")
				}
				result := "shop.result (id bigint, shop text)"
				if strings.Contains(c.blocks, "upsert") {
					result = "shop.result (id bigint, shop text UNIQUE)"
				}
				s, put = releasedTable(t, releaseDir, capturing, "CREATE TABLE "+result)
				if capturing {
					s.exec(t, "BEGIN; LOCK shop.result IN SHARE MODE")
				}
				t.Setenv("PGHOST", "127.0.0.1")
				t.Setenv("PGPORT", s.server.Address[len("127.0.0.1:"):])
				return "@checkpoint(every=20ms)\nScenario: t\n\n" + `@source("postgres:///postgres", table=shop.t, follow=true, name=sales)` + "\n\n" + c.blocks + "\n\n" + `@dlq("file://rejected.jsonl")`
			},
			Captured: func(s *checkpoint.Stream) bool { return s.Counts["sales"].Out == 3 && s.Counts["out"].In > 0 },
			Resume: func(t *testing.T, dir, dsl string) {
				want, file := c.asTable, filepath.Join(dir, "out.csv")
				if asRows {
					want = c.rows
				}
				if name == "filed" { // what the release had published
					if err := os.WriteFile(file, []byte(strings.Join(strings.Fields(want)[:4], "\n")+"\n"), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				for n := 4; n <= 5; n++ { // The second run resumes from a checkpoint of this release.
					put(n)
					r := connectortest.Start(t, dir, dsl, local.StreamOptions{State: filepath.Join(dir, "state")})
					r.Await("sales", int64(n))
					r.Stop()
					if log := r.Log(); strings.Contains(log, "without a record of its sources") != (n == 4 && !hasIdentity) {
						t.Errorf("unexpected warnings for row %d:\n%s", n, log)
					}
				}
				if name != "filed" {
					s.want(t, "SELECT string_agg(id || ',' || shop, ' ' ORDER BY id) FROM shop.result", s.rows(t, "SELECT '"+want+"'"))
				} else if got, err := os.ReadFile(file); err != nil || strings.Join(strings.Fields(string(got)), " ") != want {
					t.Errorf("got %q, %v; want %q", got, err, want)
				}
			},
		}.Test)
	}
}

// A sink that appends the changes of a table gets the column op.
func testAppendWithoutOperation(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, shop text")
	s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (id int, shop text, op text); INSERT INTO t VALUES (1, 'a')")
	r := s.start(followTableT, withoutOp+`@sink("postgres://`+s.address+`/postgres", table=`+s.name+".c)")
	s.awaitEqual(r, "TABLE c", "SELECT id, shop, 'insert' FROM t")
	r.Stop()
}

func testExpiringTotalsAreRefused(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, shop text")
	dsl := s.dsl(followTableT, `@step("aggregate", key=[shop], n="count()", ttl=30d)`, "UPSERT(c, key=shop)")
	if got := connectortest.Compile(t, s.dir, dsl, "").Diags.Render(); !strings.Contains(got, "error[E219]") {
		t.Errorf("got %s, want error E219", got)
	}
}

// The steps that the compiler adds around a changing table have lineage for all of their columns.
func testMarksSurviveChanges(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, shop text")
	if err := os.WriteFile(filepath.Join(s.dir, "names.csv"), []byte("shop,name\na,Ann\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := connectortest.Compile(t, s.dir, s.dsl(followTableT, `@source("file://names.csv")`, sqlStep("SELECT id, name FROM t JOIN names USING (shop)"), `@sink("file://out.csv")`), "")
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	built := r.Plans[0]
	p := built.WithMarks(plan.Marks{"t": {{Name: "id", PII: "id"}}, "names": {{Name: "name", PII: "name"}}})
	if got := strings.Join(p.AddedMarks(built, p.Find("out").In[0]), " "); got != "id name" {
		t.Errorf("the marked columns are %q, want id and name", got)
	}
}
