package nexmark

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run runs a query in dir. A streaming run stops once it has read the given rows, and closes its open windows if
// last is true.
func run(t *testing.T, dir string, q Query, follow, last bool, rows map[string]int64) {
	t.Helper()
	r, err := compile.Source(t.Context(), dir, "query.dsl", []byte(q.Pipeline(follow, "10ms")))
	must(t, err)
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	o := local.Options{Log: slog.New(slog.DiscardHandler)}
	if follow {
		stop := make(chan struct{})
		end := sync.OnceFunc(func() { close(stop) })
		o.Stream = local.StreamOptions{State: filepath.Join(dir, "state"), Stop: stop, Drain: last, Committed: func(c *checkpoint.Stream) {
			if q.HasRead(c, rows) {
				end()
			}
		}}
	}
	_, err = local.Run(t.Context(), r.Plans[0], dir, nil, stock.Program(), o)
	must(t, err)
}

// The streaming run is stopped halfway and restarted, so half of its window and join state is restored from a
// checkpoint.
func TestStreamingEqualsBounded(t *testing.T) {
	queries, err := Queries()
	must(t, err)
	if len(queries) < 20 {
		t.Fatalf("got only %d queries, want at least 20", len(queries))
	}
	for _, q := range queries {
		t.Run(q.Name, func(t *testing.T) {
			t.Parallel()
			streaming, bounded := t.TempDir(), t.TempDir()
			g, data, all := NewGenerator(100), filepath.Join(streaming, "data"), map[string]int64{}
			for _, last := range []bool{false, true} {
				rows, err := g.Write(data, 2500, q.Sources...)
				must(t, err)
				for source, n := range rows {
					all[source] += n
				}
				run(t, streaming, q, true, last, all)
			}
			must(t, os.Symlink(data, filepath.Join(bounded, "data")))
			run(t, bounded, q, false, true, nil)
			_, err := Same(filepath.Join(streaming, "out"), filepath.Join(bounded, "out"))
			must(t, err)
			if rejected, err := os.ReadFile(filepath.Join(bounded, "out", "rejected.jsonl")); len(rejected) > 0 || err != nil && !errors.Is(err, os.ErrNotExist) {
				t.Errorf("got dead letters %.300s (error: %v), want none", rejected, err)
			}
		})
	}
}

func TestSame(t *testing.T) {
	const row = `{"n":10,"price":1.50,"ts":"2024-05-01T08:00:00.500Z","hm":"08:00"}` + "\n"
	for name, c := range map[string]struct {
		file, text string
		same       bool
	}{
		"different formatting": {"hm=08%3A00/part", `{"ts":"2024-05-01T08:00:00.5","price":1.5,"n":10}`, true},
		"different partition":  {"hm=08%3A01/part", `{"ts":"2024-05-01T08:00:00.5","price":1.5,"n":10}`, false},
		"different number":     {"part", `{"n":1,"price":1.50,"ts":"2024-05-01T08:00:00.500Z","hm":"08:00"}`, false},
		"different timestamp":  {"part", `{"n":10,"price":1.50,"ts":"2024-05-01T08:00:00Z","hm":"08:00"}`, false},
		"duplicate row":        {"part", row + row, false},
		"changelog":            {"part", `{"n":1,"op":"insert"}` + "\n" + row + `{"n":1,"op":"delete"}`, true},
		"envelope":             {"part", `{"before":null,"after":{"n":1},"op":"c"}` + "\n" + row + `{"before":{"n":1},"after":null,"op":"d"}`, true},
		"stray delete":         {"part", row + `{"n":1,"op":"delete"}`, false},
		"hidden":               {".part", row, false},
	} {
		t.Run(name, func(t *testing.T) {
			ours, theirs := t.TempDir(), t.TempDir()
			file := filepath.Join(theirs, c.file)
			must(t, errors.Join(os.WriteFile(filepath.Join(ours, "rows"), []byte(row), 0o644), os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(c.text), 0o644)))
			if _, err := Same(ours, theirs); (err == nil) != c.same {
				t.Errorf("Same() error = %v, want a match: %t", err, c.same)
			}
		})
	}
}
