package local_test

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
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
				out := strings.Replace(spelling, "ROOT", root, 1)
				uri := out
				if isParam {
					uri = "${out}"
				}
				err := writeOneRow(t, filepath.Join(root, "work"), out, `@param("out", type=string)
@checkpoint(every=100ms)
Feature: F

@source("file://in*.csv", name="in", on_error=fail`+source+`)

@sink("file://`+uri+`/{k}/part.csv", on_error=fail)`)
				if found, _ := filepath.Glob(filepath.Join(root, want, "a", "part*.csv")); err != nil || len(found) != 1 {
					t.Errorf("%s as %s%s: got the files %v and %v, want one file in %s", spelling, uri, source, found, err, want)
				}
			}
		}
	}
}

// writeOneRow runs a pipeline in a new directory with one input row. It stops a stream once that row has been read.
func writeOneRow(t *testing.T, dir, out, dsl string) error {
	t.Helper()
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "in.csv"), []byte("n,k\n1,a\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	stop := make(chan struct{})
	stopOnce := sync.OnceFunc(func() { close(stop) })
	stream := local.StreamOptions{Stop: stop, Committed: func(s *checkpoint.Stream) {
		if s.Counts["in"].Out > 0 {
			stopOnce()
		}
	}}
	_, err = local.Run(t.Context(), r.Plans[0], dir, map[string]string{"out": out}, stock.Program(), local.Options{Stream: stream})
	return err
}
