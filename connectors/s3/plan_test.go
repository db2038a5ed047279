package s3

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/tools/connectortest"
)

// Under language 0.4, a sink is staged only where tasks can do that without changing its parts or needing more memory.
// Any other plan is one that release 0.4 runs.
func TestStagingInLanguage04(t *testing.T) {
	isolateEnv(t)
	connectortest.InstallConnector(t, "s3")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "rows.csv"), []byte("id,#\n1,2\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	const second = "\n\n" + `@source("file://rows.csv", name="more", on_error=fail)`
	var many string
	for i := range 4 {
		many += fmt.Sprintf("\n\n"+`@sink("s3://b/%d.csv", name="s%[1]d", from=rows, region="x", on_error=fail)`, i)
	}
	for name, test := range map[string]struct {
		runsTasks         bool
		limit             int
		before, key, more string
		isStaged          bool
	}{
		"a cluster that runs tasks":   {true, 5, "", "out.csv", "", true},
		"@parallel":                   {true, 5, " @parallel(2)", "out.csv", "", true},
		"enough memory":               {true, 5, " @requires(memory=1Gi)", "out.csv", "", true},
		"older workers":               {false, 5, "", "out.csv", "", false},
		"a cluster of release 0.4":    {true, 4, "", "out.csv", "", false},
		"little memory":               {true, 5, " @requires(memory=32Mi)", "out.csv", "", false},
		"many sinks":                  {true, 5, many, "out.csv", ", from=rows", false},
		"a column that is named #":    {true, 5, "", "{#}.csv", "", false},
		"parts from several slices":   {true, 5, second, "out.csv", ", from=[rows, more]", false},
		"tasks cannot divide the run": {true, 5, "\n\n" + `@step("sample", n=1, on_error=fail)`, "out.csv", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := compile.WithTaskCheck(t.Context(), func(context.Context) (bool, error) { return test.runsTasks, nil })
			ctx = compile.WithPlanLimit(ctx, func(context.Context) (int, error) { return test.limit, nil })
			dsl := fmt.Sprintf("Feature: F\n\n"+`@source("file://rows.csv", on_error=fail)%s`+"\n\n"+`@sink("s3://b/%s", name="out", region="x", on_error=fail%s)`, test.before, test.key, test.more)
			r, err := compile.Source(ctx, dir, "t.dsl", []byte(dsl))
			if err != nil || r.Diags.HasErrors() {
				t.Fatal(err, r.Diags.Render())
			}
			if p := r.Plans[0]; p.Find("out").KeepsCopy() != test.isStaged || (p.Version == 5) != test.isStaged {
				t.Errorf("got %+v in version %d; want a staged sink: %t", p.Find("out").Connector.Staging, p.Version, test.isStaged)
			}
		})
	}
}
