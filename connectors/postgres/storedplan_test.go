package postgres

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/tools/connectortest"
)

// After a failover, the plan of a checkpoint must connect as a new plan would. No server is needed, because the source has a contract.
func TestStoredPlanFollowsTheEnvironment(t *testing.T) {
	const contract = `{apiVersion: v3.1.0, kind: DataContract, id: c, version: 1.0.0, status: active,
schema: [{name: rows, properties: [{name: id, logicalType: integer, required: true}]}]}`
	const dsl = `@source("postgres:///shop", table=t, follow=true, sslmode=require) @contract("c.yaml")

@sink("postgres:///shop", table=c, mode=upsert, key=id)

@dlq("file://rejected.jsonl")`
	isolateEnv(t)
	connectortest.InstallConnector(t, "postgres")
	dir := t.TempDir()
	for name, text := range map[string]string{"c.yaml": contract, "t.dsl": dsl} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	compileFor := func(port string) *compile.Result {
		t.Setenv("PGHOST", "127.0.0.1")
		t.Setenv("PGPORT", port)
		r := connectortest.Compile(t, dir, dsl, "")
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		return r
	}
	stored, fresh := compileFor("1").Plans[0], compileFor("2").Plans[0]
	code, err := compile.ReadCode(t.Context(), filepath.Join(dir, "t.dsl"), false)
	if err != nil {
		t.Fatal(err)
	}
	if _, match := code[0].Reuse(stored); match != compile.Unchanged {
		t.Fatalf("got match %d, want Unchanged", match)
	}
	for i, b := range stored.Blocks {
		if want := fresh.Blocks[i].Connector; !reflect.DeepEqual(b.Connector, want) {
			t.Errorf("block %s has %+v, want %+v", b.Name, b.Connector, want)
		}
	}
}
