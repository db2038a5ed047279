package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testenv"
)

// runink runs a command in this process, and returns its output and the exit status that main would use.
func runink(t *testing.T, stdin string, args ...string) (stdout, stderr string, status int) {
	t.Helper()
	var out, errOut bytes.Buffer
	root := newRootCmd()
	root.SetArgs(args)
	root.SetIn(strings.NewReader(stdin))
	root.SetOut(&out)
	root.SetErr(&errOut)
	if err := root.ExecuteContext(t.Context()); err != nil {
		status = clibase.ExitCode(err)
		errOut.WriteString(err.Error())
	}
	return out.String(), errOut.String(), status
}

// pipelineDir creates a directory with a pipeline and its contract, and returns the path.
func pipelineDir(t *testing.T, dsl string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "contracts"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"p.dsl": dsl, "contracts/c.go": "package contracts\n\ntype Row struct{ N int }\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

const goodDSL = `@source("file://a.csv") @contract("contracts.Row")

@step("filter", where="n > 1")

@sink("file://o.csv")

@dlq("file://r.jsonl")

Examples: filter
  | n | -> n     |
  | 2 | 2        |
  | 1 | !dropped |
`

func TestCheckCommand(t *testing.T) {
	good := filepath.Join(pipelineDir(t, goodDSL), "p.dsl")
	if out, errOut, status := runink(t, "", "check", good); status != 0 || errOut != "" || !strings.Contains(out, "4 blocks, 1 slice, 1 region") {
		t.Errorf("check: status %d, stdout %q, stderr %q; want success with a summary", status, out, errOut)
	}
	local := filepath.Join(pipelineDir(t, strings.Replace(goodDSL, "file://o.csv", "-", 1)), "p.dsl")
	if out, errOut, status := runink(t, "", "check", local); status != 0 || !strings.Contains(out, "local runs only") {
		t.Errorf("check with a sink on standard output: status %d, stdout %q, stderr %q; want success for local runs only", status, out, errOut)
	}
	if _, errOut, status := runink(t, "", "build", local); status != clibase.ExitUsage || !strings.Contains(errOut, "standard input and output are not available") {
		t.Errorf("build with a sink on standard output: status %d, stderr %q; want a usage error", status, errOut)
	}
	bad := filepath.Join(pipelineDir(t, strings.Replace(goodDSL, "n > 1", "m > 1", 1)), "p.dsl")
	_, errOut, status := runink(t, "", "check", bad)
	if status != clibase.ExitUsage || !strings.HasPrefix(errOut, bad+":3:24: error[E204]") {
		t.Errorf("check of an invalid pipeline: status %d, want a usage error with E204\n%s", status, errOut)
	}
	out, _, status := runink(t, "", "check", "-o", "json", bad)
	var v struct {
		Diagnostics []struct {
			Path, Code string
			Pos        plan.Pos
		}
	}
	if err := json.Unmarshal([]byte(out), &v); err != nil || status != clibase.ExitUsage || len(v.Diagnostics) == 0 || v.Diagnostics[0].Path != bad || v.Diagnostics[0].Pos.Col != 24 {
		t.Errorf("check -o json: status %d, parse error %v; want a diagnostic at column 24\n%s", status, err, out)
	}
	if _, _, status := runink(t, "", "check", "nowhere.dsl"); status != clibase.ExitNotFound {
		t.Errorf("check of a missing file: status %d, want %d", status, clibase.ExitNotFound)
	}
	if _, _, status := runink(t, "", "check", "-o", "xml", good); status != clibase.ExitUsage {
		t.Errorf("check -o xml: status %d, want %d", status, clibase.ExitUsage)
	}
}

func TestFmtCommand(t *testing.T) {
	const untidy = "@sink(  \"file://o.csv\" )\n\n\n@dlq(\"file://r.jsonl\")"
	const tidy = "@sink(\"file://o.csv\")\n\n@dlq(\"file://r.jsonl\")\n"
	dir := pipelineDir(t, untidy)
	file := filepath.Join(dir, "p.dsl")
	if _, _, status := runink(t, "", "fmt", "--check", dir); status != clibase.ExitUsage {
		t.Errorf("fmt --check of an unformatted file: status %d, want %d", status, clibase.ExitUsage)
	}
	if got, _ := os.ReadFile(file); string(got) != untidy {
		t.Errorf("file after fmt --check = %q, want it unchanged", got)
	}
	if out, _, status := runink(t, "", "fmt", dir); status != 0 || out != file+"\n" {
		t.Errorf("fmt: status %d, output %q; want status 0 and the file name", status, out)
	}
	if got, _ := os.ReadFile(file); string(got) != tidy {
		t.Errorf("file after fmt = %q, want %q", got, tidy)
	}
	if out, _, status := runink(t, untidy, "fmt", "-"); status != 0 || out != tidy {
		t.Errorf("fmt -: status %d, output %q; want status 0 and %q", status, out, tidy)
	}
	const broken = "@sink(\n"
	if err := os.WriteFile(file, []byte(broken), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, errOut, status := runink(t, "", "fmt", file); status != clibase.ExitUsage || !strings.Contains(errOut, "E102") {
		t.Errorf("fmt of an invalid file: status %d, want a usage error with E102\n%s", status, errOut)
	}
	if got, _ := os.ReadFile(file); string(got) != broken {
		t.Errorf("an invalid file was rewritten to %q", got)
	}
}

func TestPlanCommand(t *testing.T) {
	file := filepath.Join(pipelineDir(t, goodDSL), "p.dsl")
	out, _, status := runink(t, "", "plan", "-o", "json", file)
	var plans []*plan.Plan
	if err := json.Unmarshal([]byte(out), &plans); err != nil || status != 0 || len(plans) != 1 {
		t.Fatalf("plan -o json: status %d, parse error %v; want one plan\n%s", status, err, out)
	}
	if err := plans[0].Validate(); err != nil {
		t.Error(err)
	}
	if out, _, _ := runink(t, "", "plan", file); !strings.Contains(out, "the built-in engine") || !strings.Contains(out, "a, filter, o, r") {
		t.Errorf("plan does not show the built-in engine and the slice's blocks:\n%s", out)
	}
}

func TestTestAndBuildCommands(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := pipelineDir(t, goodDSL)
	file := filepath.Join(dir, "p.dsl")
	if out, errOut, status := runink(t, "", "test", dir); status != 0 || out != "2 examples passed, 0 failed\n" {
		t.Errorf("test: status %d, stdout %q, stderr %q; want 2 passed examples", status, out, errOut)
	}
	bundle := filepath.Join(t.TempDir(), "p.bundle")
	out, errOut, status := runink(t, "", "build", "-o", "json", "--out", bundle, file)
	if status != 0 || !strings.Contains(out, `"digest": "sha256:`) {
		t.Errorf("build: status %d, want 0 and a digest\n%s%s", status, out, errOut)
	}
	if _, _, status := runink(t, "", "build", "--scenario", "x", file); status != clibase.ExitNotFound {
		t.Errorf("build of an unknown scenario: status %d, want %d", status, clibase.ExitNotFound)
	}
	failing := filepath.Join(pipelineDir(t, strings.Replace(goodDSL, "| 2 | 2 ", "| 2 | 3 ", 1)), "p.dsl")
	out, _, status = runink(t, "", "test", failing)
	if status != exitFailed || !strings.Contains(out, failing+":11:3: filter: n is 2, expected 3") {
		t.Errorf("test with a failing example: status %d, output %q; want a failure at line 11", status, out)
	}
}

// Every command works with a module whose go.mod does not require the SDK. No command modifies go.mod, even when
// GOFLAGS allows the go command to do so.
func TestStepWithSDK(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Setenv("GOFLAGS", "-mod=mod")
	dir := pipelineDir(t, strings.NewReplacer("filter\", where=\"n > 1\"", "Keep\"", "filter", "Keep").Replace(goodDSL))
	const module = "module example.com/m\n\ngo 1.26\n"
	for name, text := range map[string]string{
		"go.mod": module,
		"steps.go": `package m

import (
	"example.com/m/contracts"
	"github.com/runink/runink/sdk"
)

func Keep(_ *sdk.Context, r contracts.Row) bool { return r.N > 1 }
`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(dir, "p.dsl")
	for _, args := range [][]string{{"check", file}, {"plan", file}, {"test", file}, {"build", file, "--out", filepath.Join(t.TempDir(), "p.bundle")}} {
		if out, errOut, status := runink(t, "", args...); status != 0 {
			t.Errorf("%s: status %d, want 0\n%s%s", args[0], status, out, errOut)
		}
	}
	if b, err := os.ReadFile(filepath.Join(dir, "go.mod")); err != nil || string(b) != module {
		t.Errorf("go.mod = %q, %v; want it unchanged", b, err)
	}
}
