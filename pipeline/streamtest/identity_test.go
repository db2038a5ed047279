package streamtest

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/local"
)

func TestCheckpointOfAnotherPipeline(t *testing.T) {
	s := newPipelineDir(t)
	s.put("in/1.csv", "n\n1\n")
	start := func(name, sink string) *activeRun {
		return s.start(s.plan(name+withFastCheckpoints("@source(\"file://in/\", name=in, follow=true, on_error=fail)\n\n@sink(\"file://"+sink+"\", name=out)")), local.Options{})
	}
	r := start("", "sales.csv")
	r.await("in", 1)
	r.end()
	start("", "hr.csv").wantFailure("was saved for sink file://sales.csv, not for sink file://hr.csv")
	s.put("in/2.csv", "n\n2\n")
	r = start("@name(pipeline) ", "moved.csv")
	r.await("in", 2)
	r.end()
	s.wantLines("moved.csv", "n", "2")
}

func TestCheckpointOfAnEditedPipeline(t *testing.T) {
	s := newPipelineDir(t)
	rows := 0
	run := func(where, want string) {
		t.Helper()
		rows++
		s.put("in/"+strings.Repeat("x", rows)+".csv", "n\n1\n")
		var log strings.Builder
		blocks := []string{`@source("file://in/", name=in, follow=true, on_error=fail)`, `@step("filter", where="` + where + `")`, `@sink("file://out.csv")`}
		r := s.start(s.plan(withFastCheckpoints(strings.Join(blocks, "\n\n"))), local.Options{Log: slog.New(slog.NewTextHandler(&log, nil))})
		r.await("in", rows)
		r.end()
		if got := log.String(); !strings.Contains(got, want) || strings.Contains(got, "--reread") != (want != "") {
			t.Errorf("run %d logged %q, want the warning %q", rows, got, want)
		}
	}
	run("n > 1", "")
	run("n>1", "")
	run("n > 0", "with other steps")
	run("n > 0", "")
	moved := filepath.Join(t.TempDir(), "moved")
	s.must(os.Rename(s.dir, moved))
	s.dir = moved
	run("n > 0", "for the files in")
}
