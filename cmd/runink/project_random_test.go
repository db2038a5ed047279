package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/tools/testenv"
)

// Random edits of random projects must give the errors, plans, schedules and tables of projectModel. Whatever is refused must
// leave the cluster as it was.
func TestRandomProjects(t *testing.T) {
	cluster := startRealCluster(t)
	first := testenv.Uint(t, "RUNINK_SEED", 1)
	for seed := first; seed < first+testenv.Uint(t, "RUNINK_SEEDS", 2); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			g := &projectTrial{t: t, random: rand.New(rand.NewPCG(seed, 0)), dir: filepath.Join(cluster.work, fmt.Sprint(seed)), herd: fmt.Sprint("h", seed)}
			g.expect(clibase.ExitOK, nil, "herd", "put", g.herd)
			next := projectModel{}
			for range 4 + g.random.IntN(5) {
				next.addPipeline(g.random)
			}
			for range 10 {
				g.try(next)
				next = g.deployed.clone()
				for range 1 + g.random.IntN(3) {
					next.edit(g.random)
				}
			}
			g.injectContradiction()
			g.runLocally()
		})
	}
}

type projectTrial struct {
	t         *testing.T
	random    *rand.Rand
	dir, herd string
	deployed  projectModel
	revision  int
}

// expect runs a command, and decodes its output unless into is nil.
func (g *projectTrial) expect(wantStatus int, into any, args ...string) (stderr string) {
	g.t.Helper()
	if into != nil {
		args = append(args, "-o", "json")
	}
	stdout, stderr, status := runink(g.t, "", args...)
	if status != wantStatus {
		g.t.Fatalf("runink %s: exit status %d, want %d\n%s%s", strings.Join(args, " "), status, wantStatus, stdout, stderr)
	}
	if into != nil {
		if err := json.Unmarshal([]byte(stdout), into); err != nil {
			g.t.Fatalf("runink %s: %v\n%s%s", strings.Join(args, " "), err, stdout, stderr)
		}
	}
	return stderr
}

func (g *projectTrial) expectLines(what string, got, want []string) {
	g.t.Helper()
	if slices.Sort(got); !slices.Equal(got, want) {
		g.t.Fatalf("%s:\n%s\nwant:\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func (g *projectTrial) checkOut(m *projectModel) {
	g.t.Helper()
	files := map[string]string{"runink.yaml": fmt.Sprintf("name: shop\ntargets:\n  prod: {herd: %s, vars: {base: %d}}\n", g.herd, m.base)}
	for _, p := range m.pipelines {
		files[p.path] = p.text()
	}
	if err := os.RemoveAll(g.dir); err != nil {
		g.t.Fatal(err)
	}
	writeTree(g.t, g.dir, files)
}

func (g *projectTrial) try(m projectModel) {
	g.checkOut(&m)
	failed, changes := m.evaluate().failed, m.changesFrom(&g.deployed)
	g.t.Logf("errors in %q, changes %q", failed, changes)
	status := clibase.ExitOK
	if len(failed) > 0 {
		status = clibase.ExitUsage
	}
	g.expectLines("files with errors", g.filesWithErrors(status), failed)
	g.expectLines("changes", g.plan(status), changes)
	apply := []string{"apply", g.dir, "--target", "prod"}
	if len(failed) > 0 {
		g.expectRefused(clibase.ExitUsage, append(apply, "--allow-breaking")...)
		return
	}
	if strings.Contains(strings.Join(changes, ""), "breaking") {
		g.expectRefused(clibase.ExitConflict, apply...)
		apply = append(apply, "--allow-breaking")
	}
	if g.random.IntN(4) == 0 {
		g.expectRefused(clibase.ExitConflict, append(apply, "--expect", fmt.Sprint(g.revision+1))...)
	}
	g.expect(clibase.ExitOK, nil, append(apply, "--expect", fmt.Sprint(g.revision))...)
	g.revision += min(len(changes), 1)
	g.deployed = m
	g.expectLines("changes after the apply", g.plan(clibase.ExitOK), nil)
	var names []string
	for _, s := range g.schedules() {
		names = append(names, s.Name)
	}
	g.expectLines("schedules", names, slices.Sorted(maps.Keys(m.evaluate().bundles)))
}

func (g *projectTrial) filesWithErrors(status int) (files []string) {
	var checked struct{ Diagnostics []lang.Diagnostic }
	g.expect(status, &checked, "check", g.dir)
	for _, d := range checked.Diagnostics {
		if d.Severity == lang.Error && d.Pos.Line > 0 {
			files = append(files, d.Pos.File)
		}
	}
	return slices.Compact(files)
}

func (g *projectTrial) plan(status int) (lines []string) {
	var planned struct {
		Changes []struct {
			Pipeline, Action string
			Breaking         bool
			Breaks           []struct {
				Name    string
				Columns []string
			}
		}
	}
	g.expect(status, &planned, "plan", g.dir, "--target", "prod")
	for _, change := range planned.Changes {
		line := change.Action + " " + change.Pipeline
		if change.Breaking {
			line += " breaking"
		}
		for _, broken := range change.Breaks {
			line += fmt.Sprint(" ", broken.Name, broken.Columns)
		}
		lines = append(lines, line)
	}
	return lines
}

type listedSchedule struct {
	Name, Added string
	Bundle      string `json:"bundle_digest"`
}

func (g *projectTrial) schedules() []listedSchedule {
	var list struct{ Schedules []listedSchedule }
	g.expect(clibase.ExitOK, &list, "schedule", "list", "--herd", g.herd)
	return list.Schedules
}

func (g *projectTrial) expectRefused(status int, args ...string) (stderr string) {
	g.t.Helper()
	before := g.schedules()
	stderr = g.expect(status, nil, args...)
	if after := g.schedules(); !slices.Equal(before, after) {
		g.t.Fatalf("runink %s changed the schedules from %v to %v", strings.Join(args, " "), before, after)
	}
	return stderr
}

// injectContradiction adds a second writer of a table, or a cycle.
func (g *projectTrial) injectContradiction() {
	m := g.deployed.clone()
	p := &m.pipelines[g.random.IntN(len(m.pipelines))]
	want := "depends on itself"
	if len(p.inputs) > 0 {
		writer := m.writerOf(p.inputs[0])
		writer.inputs = append(slices.Clone(writer.inputs), p.table)
	} else {
		want = "table " + p.table + " has two writers"
		m.pipelines = append(m.pipelines, modelPipeline{table: p.table, path: m.newPath(g.random), columns: p.columns})
	}
	g.checkOut(&m)
	for _, args := range [][]string{{"check"}, {"plan"}, {"apply", "--allow-breaking"}, {"run", "--local"}} {
		if stderr := g.expectRefused(clibase.ExitUsage, append(args, g.dir)...); !strings.Contains(stderr, want) {
			g.t.Fatalf("%s printed %s, want %q", args[0], stderr, want)
		}
	}
	if _, err := os.Stat(filepath.Join(g.dir, ".runink")); err == nil {
		g.t.Error("a project with errors has run")
	}
}

func (g *projectTrial) runLocally() {
	m := &g.deployed
	g.checkOut(m)
	g.expect(clibase.ExitOK, nil, "run", g.dir, "--local")
	changed := &m.pipelines[g.random.IntN(len(m.pipelines))]
	changed.columns[0].add += 100
	writeTree(g.t, g.dir, map[string]string{changed.path: changed.text()})
	var outcomes []pipelineOutcome
	g.expect(clibase.ExitOK, &outcomes, "run", g.dir, "--local", "--select", changed.name()+"+")
	var ran []string
	for _, outcome := range outcomes {
		ran = append(ran, outcome.Pipeline)
	}
	g.expectLines("selected pipelines", ran, m.downstreamOf(changed))
	for table, want := range m.evaluate().tables {
		stdout, stderr, _ := runink(g.t, "", "sql", "--format", "jsonl", "FROM read('"+filepath.Join(g.dir, ".runink", "tables", table, "*.parquet")+"')")
		var row map[string]float64
		err := json.Unmarshal([]byte(stdout), &row)
		if err != nil || !maps.EqualFunc(row, want, func(got float64, want modelValue) bool { return got == float64(want.n) }) {
			g.t.Errorf("table %s has %s%s, want %v", table, stdout, stderr, want)
		}
	}
}
