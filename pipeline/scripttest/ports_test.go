package scripttest

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/runink/runink/internal/plan"
)

// Columns that are hidden from viewers stay hidden in a step's extra outputs (ports). The text of a rejected row is
// always hidden.
func TestPortsKeepPersonalDataFromViewers(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"people.csv": "id,email\n1,a@example.org\nx,b@example.org\n", "teams.csv": "id,team\n2,red\n",
		"person.odcs.yaml": `{apiVersion: v3.1.0, kind: DataContract, id: person, version: 1.0.0, status: active, schema: [{name: person, properties: [
  {name: id, logicalType: integer}, {name: email, logicalType: string, customProperties: [{property: pii, value: email}]}]}]}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	p, err := Run(t.Context(), dir, `@source("file://people.csv") @contract("person.odcs.yaml")

@source("file://teams.csv")

@step("join", from="people", with="teams", on="id")

@discard("matched")

@step("derive", from="join.unmatched", loud="upper(email)", name="shout")

@sink("file://alone.csv")

@step("derive", from=["people.rejected", "teams.rejected"], copy="upper(original)", what="kind", name="quote")

@sink("file://bad.csv")

@sink("file://masked.csv", from="people.rejected", mask=true)

@dlq("file://rejected.jsonl")
`, Modes[0])
	if err != nil {
		t.Fatal(err)
	}
	for sink, want := range map[string][]string{"alone": {"email", "loud"}, "bad": {"error", "original", "original_base64", "copy"}} {
		var hidden []string
		for _, f := range p.FieldsForViewers(p.Find(sink), nil) {
			if f.PII != "" {
				hidden = append(hidden, f.Name)
			}
		}
		if !slices.Equal(hidden, want) {
			t.Errorf("%s hides %v from viewers, want %v", sink, hidden, want)
		}
	}
	if masked, err := os.ReadFile(filepath.Join(dir, "masked.csv")); err != nil || !bytes.Contains(masked, []byte("decode")) || bytes.Contains(masked, []byte("example")) {
		t.Errorf("masked.csv = %s, %v; want a decode error and no email address", masked, err)
	}
	for _, port := range []string{"join.unmatched", "people.rejected"} {
		if !slices.ContainsFunc(p.Columns, func(c plan.ColumnLineage) bool {
			return c.Block == port && slices.Contains(c.From, plan.ColumnRef{Block: "people", Field: "email"})
		}) {
			t.Errorf("the lineage of %s does not include people.email", port)
		}
	}
}
