package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/tools/testenv"
)

func writeTree(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// enterTaxi changes to a copy of the example project.
func enterTaxi(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("..", "..", "examples", "taxi"))); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
}

func replaceInFile(t *testing.T, file, old, replacement string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil || !strings.Contains(string(text), old) {
		t.Fatalf("%s does not contain %q: %v", file, old, err)
	}
	writeTree(t, ".", map[string]string{file: strings.Replace(string(text), old, replacement, 1)})
}

// expectCommand matches the output of a command, in which each run of white space is one space.
func expectCommand(t *testing.T, wantStatus int, want string, args ...string) {
	t.Helper()
	stdout, stderr, status := runink(t, "", args...)
	if text := strings.Join(strings.Fields(stdout+stderr), " "); status != wantStatus || !regexp.MustCompile(want).MatchString(text) {
		t.Errorf("runink %s: exit status %d\n%s%s\nwant %d and %s", strings.Join(args, " "), status, stdout, stderr, wantStatus, want)
	}
}

func TestProjectRunsLocally(t *testing.T) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "none.json"))
	enterTaxi(t)
	expectCommand(t, clibase.ExitOK, "^taxi: 3 pipelines, 3 tables, for target dev$", "check", ".")
	expectCommand(t, clibase.ExitNotFound, "file nope.dsl not found", "check", "nope.dsl")
	expectCommand(t, clibase.ExitOK, "^$", "fmt", "--check", ".")
	expectCommand(t, clibase.ExitOK, "^1 case passed, 0 failed$", "test", ".")
	expectCommand(t, clibase.ExitOK, "partitioned by week in America/New_York, since 2026-03-02 parameter partition string, required; it sets start, end, local_start, local_end source", "plan", "marts/weekly.dsl")
	expectCommand(t, clibase.ExitUsage, "needs dates", "run", ".", "--local")
	expectCommand(t, clibase.ExitUsage, "is not a date", "run", ".", "--local", "--partition", "2026-03")
	expectCommand(t, clibase.ExitUsage, "none of the pipelines has a parameter", "run", ".", "--local", "--partition", "2026-03-02", "--param", "zone=UTC")
	expectCommand(t, clibase.ExitUsage, "has no target", "check", ".", "--target", "test")
	expectCommand(t, clibase.ExitOK, "^taxi.load.trips: 14 partitions, 42 rows to trips taxi.marts.weekly: 2 partitions, 6 rows to trips_by_week taxi.marts.tips: 3 rows to tips$",
		"run", ".", "--local", "--from", "2026-03-01", "--to", "2026-03-15")
	expectCommand(t, clibase.ExitOK, "^taxi.marts.tips: 3 rows to tips$", "run", "marts", "--local", "--select", "tips", "--target", "prod")

	replaceInFile(t, "data/trips.csv", "2450.00", "24.50")
	expectCommand(t, clibase.ExitOK, "weekly: 1 partition, 3 rows", "run", ".", "--local", "--select", "trips+", "--partition", "2026-03-10")
	expectCommand(t, clibase.ExitOK, "^n 0$", "sql", "--format", "csv", "SELECT count(*) AS n FROM trips_by_week WHERE fares > 1000")

	replaceInFile(t, "load/trips.dsl", `on_error=fail)`, `on_error=fail) @quality("rowCount", mustBe=1)`)
	expectCommand(t, exitFailed, "trips: failed: partition 2026-03-10: .*weekly: skipped: taxi.load.trips has failed .*tips: skipped", "run", ".", "--local", "--partition", "2026-03-10")
}

func TestWatchFollowsSharedFiles(t *testing.T) {
	enterTaxi(t)
	code := findCode(filepath.Join("marts", "weekly.dsl"))
	for _, file := range []string{"lib/fares/totals.sql", "runink.yaml"} {
		before := code.versions()
		replaceInFile(t, file, "\n", "\n\n")
		if before.equal(code.versions()) {
			t.Errorf("a change of %s starts no run", file)
		}
	}
}

func TestPlanNamesWhatBreaksOutsideTheProject(t *testing.T) {
	testenv.Needs(t, "git")
	c := startRealCluster(t)
	c.mustRun("herd", "put", "dev")
	enterTaxi(t)
	if out, err := exec.Command("sh", "-c", "git init -q && git add . && git -c user.name=ann -c user.email=ann@example.org commit -qm first").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	expectCommand(t, clibase.ExitUsage, "several targets", "apply", ".")
	expectCommand(t, clibase.ExitUsage, "only a part of project", "apply", "marts", "--target", "dev")
	expectCommand(t, clibase.ExitNotFound, `herd "prod" of target prod not found`, "plan", ".", "--target", "prod")
	expectCommand(t, clibase.ExitOK, `^\+ taxi.load.trips writes trips .* revision 1 \(commit [0-9a-f]{12}\); 3 changes$`, "apply", ".", "--target", "dev")
	expectCommand(t, clibase.ExitOK, "taxi.load.trips dev manual America/New_York 0 days active", "schedule", "list")
	expectCommand(t, clibase.ExitUsage, "--partition: 2020-01-01 is before the first partition", "backfill", "taxi/load/trips", "--partition", "2020-01-01")

	writeTree(t, c.work, map[string]string{
		"contracts/tip.go": "package contracts\n\ntype Tip struct{ TipPercent float64 }\n",
		"report.dsl":       "@schedule(on=[tips])\nScenario: Report\n\n@source(\"table://tips\", on_error=fail) @contract(\"contracts.Tip\")\n\n@sink(\"file://out.csv\", on_error=fail)\n",
	})
	c.mustRun("schedule", "add", "report.dsl", "--herd", "dev")
	replaceInFile(t, "marts/tips.dsl", "AS tip_percent", "AS share")
	const change = "^~ taxi.marts.tips breaking: removes column tips.tip_percent; adds column tips.share breaks report: out.tip_percent "
	expectCommand(t, clibase.ExitOK, change, "plan", ".", "--target", "dev")
	expectCommand(t, clibase.ExitConflict, change+".*breaking change", "apply", ".", "--target", "dev")
	expectCommand(t, clibase.ExitOK, "revision 2 .* with uncommitted changes", "apply", ".", "--target", "dev", "--allow-breaking")

	if err := os.Remove("marts/tips.dsl"); err != nil {
		t.Fatal(err)
	}
	expectCommand(t, clibase.ExitOK, "^- taxi.marts.tips table tips is kept, but no longer updated for report", "plan", ".", "--target", "dev")
	replaceInFile(t, "load/trips.dsl", "@partitioned", "@param(limit) @partitioned")
	expectCommand(t, clibase.ExitUsage, `^load/trips.dsl:2:1: error\[E221\]: the pipeline cannot be scheduled`, "apply", ".", "--target", "dev")
}

//test:covers pipeline/compile/gotypes pipeline/project
func TestSharedGoStepRuns(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Chdir(t.TempDir())
	writeTree(t, ".", map[string]string{
		"runink.yaml": "name: shop\n", "go.mod": "module example.org/shop\n\ngo 1.26\n", "load/in.csv": "n\n21\n",
		"lib/maths/maths.go": "package maths\n\ntype Row struct{ N int64 }\n\nfunc Double(r Row) (Row, error) { return Row{2 * r.N}, nil }\n",
		"load/a.dsl": "@use(\"lib/maths\")\nScenario: A\n\n@source(\"file://in.csv\", on_error=fail) @contract(\"maths.Row\")\n\n" +
			"@step(\"maths.Double\", on_error=fail)\n\n@sink(\"table://doubled\", on_error=fail)\n",
	})
	expectCommand(t, clibase.ExitOK, "^shop.load.a: 1 row to doubled$", "run", ".", "--local")
	expectCommand(t, clibase.ExitOK, "^n 42$", "sql", "--format", "csv", "FROM doubled")
}

func TestSharedFilesAsPeopleWriteThem(t *testing.T) {
	t.Chdir(t.TempDir())
	check := func(status int, want, directory, query string) {
		t.Helper()
		writeTree(t, ".", map[string]string{
			"lib/money/one.sql": query,
			"p.dsl":             "@use(" + directory + ", as=money)\nScenario: One\n\n@step(\"sql\", file=\"money/one.sql\", on_error=fail)\n\n@sink(\"-\", format=csv)",
		})
		expectCommand(t, status, want, "run", "p.dsl", "--local")
	}
	inUTF16 := "\xff\xfe" + strings.Join(strings.Split("SELECT 1 AS a\r\n", ""), "\x00") + "\x00"
	check(clibase.ExitOK, "stdout 1 4 ", `"lib/money"`, inUTF16)
	check(clibase.ExitUsage, "this line has a no-break space", `"lib/money"`, "SELECT\n1\u00a0AS a")
	check(clibase.ExitUsage, "separate the parts of a path with /", `"lib\\money"`, "SELECT 1 AS a")
}
