package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// A module that replaces only the SDK with a checkout still runs.
//
//test:covers sdk pipeline/gomod pipeline/builder
func TestLegacySDKReplaceDirective(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	checkout, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	dir := goModule(t, map[string]string{
		"go.mod": "module example.org/orders\n\ngo 1.26\n\nrequire github.com/runink/runink/sdk v0.0.0\n\nreplace github.com/runink/runink/sdk => " + checkout + "/sdk\n",
		"p.dsl":  goDSL,
		"in.csv": "n,name\n1,a\n",
		"steps.go": `package orders

import (
	"example.org/orders/contracts"
	"github.com/runink/runink/sdk"
)

func Step(_ *sdk.Context, r contracts.Row) (contracts.Row, error) { return r, nil }
`,
	})
	file := filepath.Join(dir, "p.dsl")
	if _, stderr, status := runink(t, "", "run", "--local", file); status != 0 {
		t.Fatalf("run: %s", stderr)
	}
	if rows, err := os.ReadFile(filepath.Join(dir, "out.jsonl")); err != nil || !strings.Contains(string(rows), `"a"`) {
		t.Errorf("output = %q, %v; want the row with name a", rows, err)
	}
}
