package postgres

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

// typePair has a value that needs the type wide, and that the type narrow rounds.
type typePair struct {
	narrow, wide, value string
}

var typePairs = []typePair{
	{"numeric(6,2)", "numeric(9,4)", "1.2345"},
	{"numeric(6,2)", "numeric", "1.2345"},
	{"numeric(6,2)", "float8", "1.23456789012"},
	{"real", "numeric(15,12)", "0.123456789012"},
	{"real", "bigint", "123456789"},
	{"real", "float8", "0.123456789012"},
	{"date", "timestamptz", "2024-05-01 10:00:00.2"},
	{"timestamp(0)", "timestamp", "2024-05-01 10:00:00.1234"},
	{"timestamptz(3)", "timestamptz", "2024-05-01 10:00:00.123456"},
	{"timestamptz(3)", "text", "2024-05-01 10:00:00.123456+00"},
	{"time(0)", "time", "10:00:00.1234"},
	{"timetz(1)", "timetz(4)", "10:00:00.1234+02"},
	{"interval(0)", "interval", "1.2345 seconds"},
	{"interval day", "interval(0)", "1 day 02:03:04"},
	{"numeric(6,2)[]", "numeric(9,4)[]", "{1.2345,NULL}"},
	{"real[]", "float8[]", "{0.123456789012}"},
	{"timestamp(0)[]", "timestamp[]", "{2024-05-01 10:00:00.1234}"},
	{"price", "rate", "1.2345"},
	{"price[]", "rate[]", "{1.2345}"},
}

const createDomains = "CREATE DOMAIN price AS numeric(6,2); CREATE DOMAIN rate AS numeric(9,4)"

// pairCopy copies a table that has a column for each pair. Row i has a value only in column i.
type pairCopy struct {
	*pipelineEnv
	blocks []string
}

// each expands a template for each pair, and joins the results.
func (p *pairCopy) each(template, separator string) string {
	var all []string
	for i, x := range typePairs {
		all = append(all, strings.NewReplacer("#", fmt.Sprint(i), "$narrow", x.narrow, "$wide", x.wide, "$value", "'"+x.value+"'").Replace(template))
	}
	return strings.Join(all, separator)
}

// startPairCopy copies narrow columns. The words of variant select how.
func startPairCopy(t *testing.T, schema *schema, variant string) (*pairCopy, *connectortest.Running) {
	p := &pairCopy{schema.pipelineEnv(t), []string{followTableT, "COPY(c, key=id, name=c, on_error=dlq)"}}
	p.dropSlots(t)
	p.exec(t, "SET TimeZone = 'UTC'; DROP TABLE IF EXISTS t, c; CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE c (id int PRIMARY KEY, "+p.each("v# $narrow", ", ")+")")
	p.exec(t, p.each("INSERT INTO t VALUES (#)", "; "))
	if strings.Contains(variant, "contract") {
		contract := "{apiVersion: v3.1.0, kind: DataContract, id: t, version: 1.0.0, status: active, schema: [{name: row, properties: [{name: id, logicalType: integer}, {name: op, logicalType: string}"
		for i, x := range typePairs {
			logical := "string"
			if strings.HasSuffix(x.wide, "[]") {
				logical = "object"
			}
			contract += fmt.Sprintf(", {name: v%d, logicalType: %s}", i, logical)
		}
		if err := os.WriteFile(filepath.Join(p.dir, "t.odcs.yaml"), []byte(contract+"]}]}"), 0o600); err != nil {
			t.Fatal(err)
		}
		p.blocks[0] += underContract
	}
	if strings.Contains(variant, "added") {
		p.blocks = []string{"FOLLOW(t, name=t, added_columns=more)", "COPY(c, key=id, name=c, on_error=dlq, added_columns=more)"}
		r := p.start(p.blocks...)
		r.Await("t", 1)
		r.Stop()
	}
	p.exec(t, p.each("ALTER TABLE t ADD v# $narrow; UPDATE t SET v# = $value WHERE id = #", "; "))
	r := p.start(p.blocks...)
	p.awaitRounded(r)
	return p, r
}

func (p *pairCopy) awaitRounded(r *connectortest.Running) {
	p.t.Helper()
	r.Until("the copy has the rounded values", func() bool {
		if rejected := p.rejected(); rejected != "" {
			p.t.Fatalf("rejected rows:\n%s", rejected)
		}
		return p.rows(p.t, "SELECT (id, "+p.each("v#::$narrow", ", ")+")::text FROM t ORDER BY id") == p.rows(p.t, "SELECT c::text FROM c ORDER BY id")
	})
}

func (p *pairCopy) rejected() (all string) {
	files, err := filepath.Glob(filepath.Join(p.dir, "rejected*.jsonl"))
	for i := 0; i < len(files) && err == nil; i++ {
		var text []byte
		text, err = os.ReadFile(files[i])
		all += string(text)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return all
}

// A copy rejects the digits that its source has gained.
func testWidenedColumns(t *testing.T, schema *schema) {
	schema.exec(t, createDomains)
	for _, variant := range []string{"running", "stopped", "contract", "contract stopped", "added", "added stopped"} {
		t.Run(variant, func(t *testing.T) {
			stops := strings.Contains(variant, "stopped")
			p, r := startPairCopy(t, schema, variant)
			if stops {
				r.Stop()
			}
			p.exec(t, "ALTER TABLE t "+p.each("ALTER v# TYPE $wide", ", ")+"; "+p.each("INSERT INTO t (id, v#) VALUES (100 + #, $value)", "; ")+"; INSERT INTO t VALUES (999)")
			if stops {
				r = p.start(p.blocks...)
			}
			p.awaitEqual(r, "VALUES (999)", "SELECT max(id) FROM c")
			r.Stop()
			p.want(t, "SELECT id FROM c WHERE id >= 100", "999\n")
			for i, x := range typePairs {
				if !strings.Contains(p.rejected(), fmt.Sprintf("column v%d would round", i)) {
					t.Fatalf("no dead letter for %v:\n%s", x, p.rejected())
				}
			}
		})
	}
}

// Each case stops at a value, and continues after its remedy.
func testRoundingStopsTheRun(t *testing.T, schema *schema) {
	for name, c := range map[string]struct{ source, alter, option string }{
		"widened without rows": {"real", "ALTER TABLE c ALTER v TYPE float8", ""},
		"always narrower":      {"float8", "", ", round=true"},
	} {
		t.Run(name, func(t *testing.T) {
			s := schema.pipelineEnv(t)
			s.dropSlots(t)
			s.create(t, "id int PRIMARY KEY, v "+c.source+", n numeric(6,2), d date")
			s.exec(t, "DROP TABLE IF EXISTS c; CREATE TABLE c (id int PRIMARY KEY, v real, n numeric(6,2), d date)")
			start := func(option string) *connectortest.Running {
				return connectortest.Start(t, s.dir, s.dsl(followTableT, "COPY(c, key=id, name=c"+option+")"), s.options)
			}
			r := start("")
			s.awaitEqual(r, "VALUES (1)", "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'")
			r.Stop()
			s.exec(t, "ALTER TABLE t ALTER v TYPE float8; INSERT INTO t VALUES (1, 0.123456789012, 'NaN', 'infinity')")
			t.Log(start("").AwaitFailure("column v would round"))
			s.exec(t, c.alter+";")
			r = start(c.option)
			s.awaitEqual(r, "SELECT (json_populate_record(NULL::c, to_json(t))).* FROM t", "TABLE c")
			r.Stop()
		})
	}
}

// Keys that are equal after rounding are one row of the copy.
func testRoundedKeys(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id numeric(9,4) PRIMARY KEY")
	s.exec(t, "CREATE TABLE c (id numeric(6,2) PRIMARY KEY); INSERT INTO t VALUES (1.2312)")
	r := s.start(followTableT, "COPY(c, key=id, name=c, round=true)")
	r.Await("t", 1)
	s.exec(t, "INSERT INTO t VALUES (2.3412); UPDATE t SET id = id + 0.001; DELETE FROM t WHERE id > 2; INSERT INTO t VALUES (3)")
	s.awaitEqual(r, "SELECT round(id, 2) FROM t", "TABLE c")
	r.Stop()
}
