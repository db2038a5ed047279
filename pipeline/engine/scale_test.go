package engine_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
)

// To compile and to start a pipeline costs as much as it has steps. Where a step is compared
// with all others, or the way to the end is walked for each, this does not end.
func TestManySteps(t *testing.T) {
	dir := t.TempDir()
	var src strings.Builder
	src.WriteString("@source(\"file://in.jsonl\") @contract(\"contracts.Row\")\n\n")
	const steps = 10000
	for i := range steps {
		fmt.Fprintf(&src, "@step(\"filter\", where=\"n >= 0\", name=\"f%d\")\n\n", i)
	}
	src.WriteString("@sink(\"file://out.jsonl\")\n\n@dlq(\"file://bad.jsonl\")\n")
	if err := os.Mkdir(filepath.Join(dir, "contracts"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"contracts/c.go": "package contracts\n\ntype Row struct{ N int }\n", "in.jsonl": "{\"n\":1}\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(src.String()))
	if err != nil || r.Plans == nil {
		t.Fatal(err, r.Diags.Render())
	}
	res, err := engine.RunLocal(t.Context(), r.Plans[0], dir, nil, engine.Program{}, engine.LocalOptions{Workers: 1})
	if err != nil {
		t.Fatal(err)
	}
	if n := res.Counts[fmt.Sprintf("f%d", steps-1)].Out; n != 1 {
		t.Errorf("%d rows left the last step", n)
	}
}
