package all_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/local"
)

// visit is a row of the table visits.
type visit struct{ id, site, user, score int }

// randomVisits returns rows in which some sites are large. The later rows have many small sites.
func randomVisits(seed uint64, n int) (rows []visit, files map[string]string) {
	r, files := rand.New(rand.NewPCG(seed, 0)), map[string]string{}
	var text strings.Builder
	for id := range n {
		v := visit{id, r.IntN(3), r.IntN(n / 3), r.IntN(40)}
		if id > n*3/4 {
			v.site = r.IntN(n / 20)
		}
		rows = append(rows, v)
		fmt.Fprintf(&text, "%d,%d,%d,%d\n", v.id, v.site, v.user, v.score)
		if id == n-1 || r.IntN(n/40) == 0 {
			files[fmt.Sprintf("visits/%07d.csv", id)] = "id,site,person,score\n" + text.String()
			text.Reset()
		}
	}
	return rows, files
}

func bySite(rows []visit) (groups [][]visit) {
	rows = slices.Clone(rows)
	slices.SortStableFunc(rows, func(a, b visit) int { return cmp.Compare(a.site, b.site) })
	for from, i := 0, 1; i <= len(rows); i++ {
		if i == len(rows) || rows[i].site != rows[from].site {
			groups, from = append(groups, rows[from:i]), i
		}
	}
	return groups
}

func distinctOf(rows []visit, value func(visit) int) int {
	seen := map[int]bool{}
	for _, v := range rows {
		seen[value(v)] = true
	}
	return len(seen)
}

func personOf(v visit) int { return v.user }

// TestResultsDoNotDependOnWorkers compares the steps that divide their work with a direct computation.
func TestResultsDoNotDependOnWorkers(t *testing.T) {
	rows, files := randomVisits(1, 120_000)
	queries := map[string]func(w *strings.Builder){
		"SELECT count(DISTINCT person) AS a, count(DISTINCT id) AS b, count(*) AS c FROM visits": func(w *strings.Builder) {
			fmt.Fprintf(w, "%d,%d,%[2]d\n", distinctOf(rows, personOf), len(rows))
		},
		"SELECT site, count(DISTINCT person) AS a, count(DISTINCT 'p' || score) AS b, min(id) AS c FROM visits GROUP BY site ORDER BY site": func(w *strings.Builder) {
			for _, g := range bySite(rows) {
				fmt.Fprintf(w, "%d,%d,%d,%d\n", g[0].site, distinctOf(g, personOf), distinctOf(g, func(v visit) int { return v.score }), g[0].id)
			}
		},
		"SELECT id, sum(score) OVER (PARTITION BY site ORDER BY id) AS total FROM visits ORDER BY site, id": func(w *strings.Builder) {
			for _, g := range bySite(rows) {
				total := 0
				for _, v := range g {
					total += v.score
					fmt.Fprintf(w, "%d,%d\n", v.id, total)
				}
			}
		},
		"SELECT id FROM visits QUALIFY rank() OVER (PARTITION BY site ORDER BY score) <= 3 ORDER BY site, score, id": func(w *strings.Builder) {
			for _, g := range bySite(rows) {
				slices.SortStableFunc(g, func(a, b visit) int { return cmp.Compare(a.score, b.score) })
				for i, v := range g {
					if i < 3 || v.score == g[2].score {
						fmt.Fprintln(w, v.id)
					}
				}
			}
		},
		"SELECT count(*) AS a, sum(n) AS b FROM (SELECT id, count(*) AS n FROM visits GROUP BY id)": func(w *strings.Builder) {
			fmt.Fprintf(w, "%d,%[1]d\n", len(rows))
		},
	}
	dir := t.TempDir()
	writeFiles(t, dir, files)
	for query, answer := range queries {
		dsl := fmt.Sprintf("@source(\"file://visits/*.csv\", name=visits, on_error=fail)\n\n@step(\"sql\", on_error=fail)\n\"\"\"\n%s\n\"\"\"\n\n@sink(\"file://out/result.csv\")\n", query)
		r, err := compile.Source(t.Context(), dir, "visits.dsl", []byte(dsl))
		if err != nil || r.Diags.HasErrors() {
			t.Fatal(err, r.Diags.Render())
		}
		var want strings.Builder
		answer(&want)
		for _, opt := range []local.Options{{Workers: 1}, {Workers: 7, Memory: 1 << 20}, {Workers: 3, Memory: 16 << 20}, {Workers: 64}} {
			if _, got, _ := strings.Cut(runPlan(t, r.Plans[0], files, opt)["result.csv"], "\n"); got != want.String() {
				t.Errorf("%s\nwith %d workers and %d bytes:\ngot  %.200q\nwant %.200q", query, opt.Workers, opt.Memory, got, want.String())
			}
		}
	}
}

func TestFilesThatAreOpenedAheadAreClosed(t *testing.T) {
	_, files := randomVisits(2, 4000)
	dir := t.TempDir()
	writeFiles(t, dir, files)
	r, err := compile.Source(t.Context(), dir, "visits.dsl", []byte("@source(\"file://visits/*.csv\", on_error=fail)\n\n@step(\"limit\", n=1500)\n\n@sink(\"file://out/result.csv\")\n"))
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	if got := runPlan(t, r.Plans[0], files, local.Options{Workers: 16})["result.csv"]; strings.Count(got, "\n") != 1501 {
		t.Errorf("got %d lines", strings.Count(got, "\n"))
	}
	open, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range open {
		if target, _ := os.Readlink(fd); strings.Contains(target, t.Name()) {
			t.Errorf("%s is still open", target)
		}
	}
}
