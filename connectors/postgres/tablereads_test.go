package postgres

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

const (
	underContract = ` @contract("t.odcs.yaml")`
	countsByV     = `@step("aggregate", key=[v], id="count()")`
)

func TestTableReads(t *testing.T) {
	isolateEnv(t)
	s := newSchema(t, servers.StartPostgres(t), "reads")
	s.exec(t, "SET search_path = reads")
	t.Run("results", func(t *testing.T) { testResultsFollowTable(t, s) })
	t.Run("unused", func(t *testing.T) { testUnusedColumnsStayBehind(t, s) })
	t.Run("masked_key", func(t *testing.T) { testMaskedKey(t, s) })
	t.Run("collation", func(t *testing.T) { testCollationUnderContract(t, s) })
	t.Run("numeric_batch", func(t *testing.T) { testBatchOrdersNumericText(t, s) })
	t.Run("numeric_window", func(t *testing.T) { testWindowsOrderNumericText(t, s) })
	t.Run("numeric_digits", func(t *testing.T) { testNumericGainsDigits(t, s) })
	t.Run("numeric_narrow", func(t *testing.T) { testNumericStaysNarrow(t, s) })
	t.Run("unavailable", func(t *testing.T) { testFailureSelectsNoOtherTypes(t, s) })
}

// changingTable creates the tables t and c, and a contract for t in which v has the given type and mask.
func (s *schema) changingTable(t *testing.T, typ, mask string) *pipelineEnv {
	env := s.pipelineEnv(t)
	env.options.State = ""
	s.create(t, "id int PRIMARY KEY, v int")
	s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (id int, v text UNIQUE); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)")
	contract := fmt.Appendf(nil, `{apiVersion: v3.1.0, kind: DataContract, id: t, version: 1.0.0, status: active, schema: [{name: row, properties: [
  {name: id, logicalType: integer}, {name: v, logicalType: %s, tags: [pii], customProperties: [{property: mask, value: %s}]}]}]}`, typ, mask)
	if err := os.WriteFile(filepath.Join(env.dir, "t.odcs.yaml"), contract, 0o600); err != nil {
		t.Fatal(err)
	}
	return env
}

func testResultsFollowTable(t *testing.T, schema *schema) {
	const large, counts = `@step("filter", where="v > 1", name=large)` + "\n\n", "SELECT count(*) AS id, v FROM t GROUP BY v"
	for _, c := range []struct{ contract, steps, want string }{
		{"", large + `@step("except", from=[t, large])`, "SELECT * FROM t WHERE v <= 1"},
		{"", large + `@step("intersect", from=[t, large], all=true)`, "SELECT * FROM t WHERE v > 1"},
		{"", `@step("top", n=1, by=[v])` + "\n\n" + `@step("except", from=[t, top], all=true)`, "TABLE t ORDER BY v OFFSET 1"},
		{"", sqlStep("SELECT u.id, t.v FROM t ASOF LEFT JOIN t u ON t.v > u.v"), "SELECT lag(id) OVER (ORDER BY v), v FROM t"},
		{"", sqlStep("WITH e AS (SELECT id, to_timestamp(v) AS at FROM t) SELECT max(id) AS id, second(window_start) AS v FROM tumble(e, at, INTERVAL '1 second') GROUP BY window_start"), ""},
		{underContract, "", ""},
		{underContract, countsByV, counts},
		{underContract, sqlStep(counts), counts},
	} {
		s := schema.changingTable(t, "integer", "redact")
		r, want := s.start(followTableT+c.contract, c.steps, "UPSERT(c, key=v, name=c)"), cmp.Or(c.want, "TABLE t")
		s.awaitEqual(r, "TABLE c", want)
		s.exec(t, "UPDATE t SET v = 3 - v; DELETE FROM t WHERE id = 3")
		s.awaitEqual(r, "TABLE c", want)
		r.Stop()
	}
}

// In a cluster, a source decodes every column that leaves its slice, and fails on values such as NaN.
func testUnusedColumnsStayBehind(t *testing.T, schema *schema) {
	s := schema.changingTable(t, "integer", "redact")
	for _, query := range []string{"SELECT v FROM t GROUP BY v", "SELECT v FROM t WHERE v > 1", "SELECT v + 1 AS v FROM t"} {
		p := connectortest.Compile(t, s.dir, s.dsl(followTableT, strings.Replace(sqlStep(query), ")", ") @parallel(2)", 1), "UPSERT(c, key=v)"), "").Plans[0]
		if first := p.Schemas[p.Find("q.1").Out]; len(first.Fields) != 1 {
			t.Errorf("%s: the first step passes on %s, want only v", query, plan.FormatFields(first.Fields, nil))
		}
	}
}

func testMaskedKey(t *testing.T, schema *schema) {
	blocks := []string{followTableT + underContract, countsByV, "UPSERT(c, key=v, name=c, mask=true)"}
	for _, c := range [][2]string{{"string", "redact"}, {"string", "tokenize"}, {"integer", "redact"}} {
		t.Log(schema.changingTable(t, c[0], c[1]).start(blocks...).AwaitFailure(`key column "v" equal`))
	}
	plain := schema.changingTable(t, "string", "redact")
	if err := plain.runBatch(followTableT+underContract, blocks[2]); err == nil || !strings.Contains(err.Error(), `key column "v" equal`) {
		t.Errorf("a batch returned %v, want a refusal", err)
	}
	s := schema.changingTable(t, "string", "hash")
	s.exec(t, "ALTER TABLE t ALTER v TYPE text")
	r := s.start(blocks...)
	s.awaitEqual(r, "TABLE c", "SELECT 1, encode(sha256(v::bytea), 'hex') FROM t")
	r.Stop()
}

// The compiler makes several passes. With other types than usual, the next run could not resume.
func testFailureSelectsNoOtherTypes(t *testing.T, schema *schema) {
	s := schema.changingTable(t, "integer", "redact")
	for failing := 1; failing <= 3; failing++ {
		pass := 0
		ctx := compile.WithInferredSources(t.Context(), func(string, string) (map[string]plan.InferredSource, error) {
			pass++
			if pass == failing {
				return nil, errors.New("unavailable")
			}
			return map[string]plan.InferredSource{}, nil
		})
		if r, err := compile.Source(ctx, s.dir, "p.dsl", []byte(s.dsl(followTableT, countsByV, "UPSERT(c, key=v)"))); err != nil || !r.Diags.HasErrors() {
			t.Errorf("a failure in pass %d of %d was not reported (error: %v)", failing, pass, err)
		}
	}
}

// runBatch runs the blocks without follow=true.
func (s *pipelineEnv) runBatch(blocks ...string) error {
	_, err := connectortest.Run(s.t, s.dir, strings.NewReplacer("follow=true, ", "", "@checkpoint(every=20ms)", "").Replace(s.dsl(blocks...)))
	return err
}

func testCollationUnderContract(t *testing.T, schema *schema) {
	const source, sink, refusal = followTableT + underContract, "UPSERT(c, key=v, name=c)", "would compare its bytes"
	const counts = "SELECT count(*) AS id, v FROM t GROUP BY v"
	s := schema.changingTable(t, "string", "hash")
	s.exec(t, `ALTER TABLE t ALTER v TYPE text COLLATE "und-x-icu"`)
	t.Log(s.start(source, `@step("top", n=1, by=[v])`, sink).AwaitFailure(refusal))
	r := s.start(source, countsByV, sink)
	s.awaitEqual(r, "TABLE c", counts)
	r.Stop()

	s.exec(t, `CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false); ALTER TABLE t ALTER v TYPE text COLLATE caseless`)
	t.Log(s.start(source, countsByV, sink).AwaitFailure(refusal))
	if err := s.runBatch(source, sqlStep(counts), sink); err == nil || !strings.Contains(err.Error(), refusal) {
		t.Errorf("a batch query returned %v, want a refusal", err)
	}
	if err := errors.Join(s.runBatch(source, countsByV, sink), s.runBatch("FOLLOW(t, name=t, collation=binary)"+underContract, sqlStep(counts), sink)); err != nil {
		t.Error(err)
	}
}
