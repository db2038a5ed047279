package connectortest

import (
	"testing"

	"github.com/runink/runink/pipeline/compile"
)

// CheckEstimates checks that the optimizer expects the given number of rows from each query, within a factor of 2.
// source holds the arguments of the @source that the queries read as t.
func CheckEstimates(t *testing.T, source string, rowsByQuery map[string]float64) {
	t.Helper()
	for query, want := range rowsByQuery {
		dsl := "Feature: F\n\n@source(" + source + ", name=t, on_error=fail)\n\n" + `@step("sql", name=q, on_error=fail)
When it is queried
  """
  ` + query + `
  """

@sink("file://out.csv", on_error=fail)`
		r, err := compile.Source(t.Context(), t.TempDir(), "t.dsl", []byte(dsl))
		if err != nil || r.Diags.HasErrors() {
			t.Fatal(err, r.Diags.Render())
		}
		if got := r.Estimates["q"](); got < want/2 || got > want*2 {
			t.Errorf("%s: %s: the estimate is %.0f rows, want about %.0f", source, query, got, want)
		}
	}
}
