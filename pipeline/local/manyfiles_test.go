package local_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// A partitioned sink writes to the directory in which a single file would be, however the directory is spelled.
func TestDirectoryOfPartitionedSink(t *testing.T) {
	for _, source := range []string{"", ", follow=true"} {
		for spelling, want := range map[string]string{
			"out": "work/out", "./a/../out": "work/out", "ROOT/out": "out", "..": ".", "../out": "out", "a/../../out": "out",
		} {
			for _, isParam := range []bool{false, true} {
				root := t.TempDir()
				dir, out := filepath.Join(root, "work"), strings.Replace(spelling, "ROOT", root, 1)
				uri := out
				if isParam {
					uri = "${out}"
				}
				if err := os.Mkdir(dir, 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(filepath.Join(dir, "in.csv"), []byte("n,k\n1,a\n"), 0o644); err != nil {
					t.Fatal(err)
				}
				r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(`@param("out", type=string)
Feature: F

@source("file://in*.csv", name="in", on_error=fail`+source+`)

@sink("file://`+uri+`/{k}/part.csv", on_error=fail)`))
				if err != nil {
					t.Fatal(err)
				}
				if r.Diags.HasErrors() {
					t.Fatal(r.Diags.Render())
				}
				options := local.Options{Inputs: map[string]string{"in": filepath.Join(dir, "in.csv")}} // ends a stream
				_, err = local.Run(t.Context(), r.Plans[0], dir, map[string]string{"out": out}, stock.Program(), options)
				if found, _ := filepath.Glob(filepath.Join(root, want, "a", "part*.csv")); err != nil || len(found) != 1 {
					t.Errorf("%s as %s%s: got the files %v and %v, want one file in %s", spelling, uri, source, found, err, want)
				}
			}
		}
	}
}
