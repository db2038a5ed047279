package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// runCommand runs one command in this process, logs all of its output, and returns its standard output.
func runCommand(t *testing.T, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	root := newRootCmd()
	var out, stderr bytes.Buffer
	root.SetArgs(args)
	root.SetOut(&out)
	root.SetErr(&stderr)
	err := root.ExecuteContext(ctx)
	t.Logf("runink %s\n%s%s%v", strings.Join(args, " "), out.String(), stderr.String(), err)
	return out.String(), err
}

func mustRunCommand(t *testing.T, args ...string) string {
	t.Helper()
	out, err := runCommand(t, args...)
	if err != nil {
		t.Fatalf("runink %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// startInProcessCluster bootstraps a cluster with one control node in this process, using the CLI commands. No agent
// runs, so submitted runs stay pending.
func startInProcessCluster(t *testing.T) {
	t.Helper()
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "config.json"))
	n := bootstrapWith(t, func(_ context.Context, args ...string) (string, error) { return runCommand(t, args...) })
	t.Setenv(envAddress, n.Addr)
}

// bootstrapWith starts a control node in this process, and bootstraps it as an operator would. command must use the
// configuration file that clientconfig.EnvConfig names.
func bootstrapWith(t *testing.T, command func(context.Context, ...string) (string, error)) *inprocess.Node {
	t.Helper()
	c := inprocess.New(t)
	c.Command = command
	n := c.NewNode("n1", nil, "")
	if _, err := c.Run(t.Context(), "cluster", "init", "test", "--reach", "n1="+n.Addr); err != nil {
		t.Fatal(err)
	}
	cfg, err := clientconfig.Load()
	if err != nil {
		t.Fatal(err)
	}
	n.Config.CA, n.Config.Operator, n.Config.TimeScale = cfg.Contexts["test"].CA, cfg.Contexts["test"].Operator, 1
	c.StartNode(n)
	fp, err := n.Fingerprint()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Run(t.Context(), "cluster", "bootstrap", "--node", "n1", "--address", n.Addr, "--fingerprint", fp); err != nil {
		t.Fatal(err)
	}
	return n
}

const countDSL = `@herd("analytics")
Feature: Count

  Scenario: Big ones

    @source("file://in.jsonl", name="in") @contract("contracts.Row")
    Given rows

    @step("filter", where="a > 1", name="big")
    When they are big

    @sink("file://out.jsonl", name="out")
    Then they are stored

    @dlq("file://bad.jsonl")
`

func writeCountPipeline(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":           "module example.com/count\n\ngo 1.26\n",
		"contracts/row.go": "package contracts\n\ntype Row struct {\n\tA int `json:\"a\"`\n}\n",
		"in.jsonl":         "{\"a\":1}\n{\"a\":2}\n",
		"count.dsl":        countDSL,
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "count.dsl")
}

func TestRunCommandsAgainstAServer(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	startInProcessCluster(t)
	file := writeCountPipeline(t)
	if _, err := runCommand(t, "run", file); errs.KindOf(err) != errs.NotFound {
		t.Errorf("run in a nonexistent herd: error = %v, want NotFound", err)
	}
	mustRunCommand(t, "herd", "put", "analytics", "--cpu", "2")
	if out := mustRunCommand(t, "run", file, "--dry-run"); !strings.Contains(out, "no node") {
		t.Errorf("the dry run does not report that no node is available:\n%s", out)
	}
	outsideFile := filepath.Join(t.TempDir(), "other.jsonl")
	siblingFile := filepath.Join(filepath.Dir(file), "below.jsonl")
	for path, uri := range map[string]string{"": "file://in.jsonl", outsideFile: "file://" + outsideFile, siblingFile: "file://below.jsonl"} {
		args := []string{"run", file, "--dry-run", "-o", "json"}
		if path != "" {
			if err := os.WriteFile(path, []byte("{\"a\":3}\n"), 0o644); err != nil {
				t.Fatal(err)
			}
			args = append(args, "--input", "in="+path)
		}
		if out := mustRunCommand(t, args...); !strings.Contains(out, `"uri": "`+uri+`"`) {
			t.Errorf("the lineage does not list %s as the input: %s", uri, out)
		}
	}
	idFile := filepath.Join(t.TempDir(), "id")
	id := strings.TrimSpace(mustRunCommand(t, "run", file, "--request-id", "request-1", "--id-file", idFile))
	if b, err := os.ReadFile(idFile); err != nil || strings.TrimSpace(string(b)) != id {
		t.Errorf("ID file = %q, %v; want %s", b, err, id)
	}
	if again := strings.TrimSpace(mustRunCommand(t, "run", file, "--request-id", "request-1")); again != id {
		t.Errorf("the same request returned %s and %s", id, again)
	}
	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{"ps"}, id},
		{[]string{"ps", id}, "pending"},
		{[]string{"ps", id, "-o", "json"}, `"state": "pending"`},
		{[]string{"explain", id}, "no node"},
		{[]string{"explain", id}, "add a worker: runink token create"}, // the hint
		{[]string{"artifact", "list", id}, "OUTPUT"},
		{[]string{"lineage"}, "DATASET"},
		{[]string{"stop", id}, "cancelled"},
		{[]string{"ps", "--all"}, "cancelled by operator"},
		{[]string{"logs", id}, ""},
	} {
		if out := mustRunCommand(t, tc.args...); !strings.Contains(out, tc.want) {
			t.Errorf("runink %s printed %q, want it to contain %q", strings.Join(tc.args, " "), out, tc.want)
		}
	}
	for _, tc := range []struct {
		args []string
		want errs.Kind
	}{
		{[]string{"watch", id}, errs.Internal}, // the run did not succeed, so the exit status is 1
		{[]string{"artifact", "get", id + "/out"}, errs.Conflict},
		{[]string{"artifact", "get", id}, errs.Invalid},
		{[]string{"lineage", id}, errs.NotFound},
		{[]string{"ps", "nope"}, errs.NotFound},
		{[]string{"logs", id, "nope"}, errs.NotFound},
		{[]string{"run", file, "--param", "x"}, errs.Invalid},
		{[]string{"run", file, "--param", "x=1"}, errs.Invalid},
		{[]string{"run", file, "--input", "other=" + file}, errs.Invalid},
		{[]string{"run", file, "--input", "in=/nowhere"}, errs.NotFound},
		{[]string{"run", "/nowhere.bundle"}, errs.NotFound},
		{[]string{"run"}, errs.Invalid},
	} {
		if _, err := runCommand(t, tc.args...); err == nil || errs.KindOf(err) != tc.want {
			t.Errorf("runink %s: %v (%s), want %s", strings.Join(tc.args, " "), err, errs.KindOf(err), tc.want)
		}
	}
}

func TestRunLocal(t *testing.T) {
	file := writeCountPipeline(t)
	otherInput := filepath.Join(t.TempDir(), "other.txt")
	if err := os.WriteFile(otherInput, []byte("{\"a\":7}\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		args []string
		want string
	}{
		{nil, `{"a":2}`},
		{[]string{"--input", "in=" + otherInput}, `{"a":7}`},
	} {
		if out := mustRunCommand(t, append([]string{"run", "--local", file}, tc.args...)...); !strings.Contains(out, "out") {
			t.Errorf("the summary does not mention the sink:\n%s", out)
		}
		b, err := os.ReadFile(filepath.Join(filepath.Dir(file), "out.jsonl"))
		if err != nil || strings.TrimSpace(string(b)) != tc.want {
			t.Errorf("%v: output = %q, %v; want %s", tc.args, b, err, tc.want)
		}
	}
	for _, tc := range []struct {
		arg  string
		want errs.Kind
	}{
		{"x=" + otherInput, errs.Invalid},
		{"in=/nowhere", errs.NotFound},
		{"in", errs.Invalid},
	} {
		if _, err := runCommand(t, "run", "--local", file, "--input", tc.arg); errs.KindOf(err) != tc.want || errs.HintOf(err) == "" {
			t.Errorf("--input %s: error = %v, want %s with a hint", tc.arg, err, tc.want)
		}
	}
}

// `runink check` rejects a pipeline that writes to its own source. If --input causes the same conflict, the run
// rejects it. In both cases the data is unchanged.
func TestARunKeepsItsInputs(t *testing.T) {
	file := writeCountPipeline(t)
	dir := filepath.Dir(file)
	bad := filepath.Join(dir, "bad.dsl")
	if err := os.WriteFile(bad, []byte(strings.Replace(countDSL, "file://out.jsonl", "file://in.jsonl", 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, stderr, status := runink(t, "", "check", bad); status != clibase.ExitUsage || !strings.Contains(stderr, bad+":12:12: error[E216]") {
		t.Errorf("check: status %d, want a usage error with E216\n%s", status, stderr)
	}
	for name, args := range map[string][]string{
		"sink is source":  {bad},
		"sink is --input": {file, "--input", "in=" + filepath.Join(dir, "out.jsonl")},
	} {
		const data = "{\"a\":2}\n{\"a\":0}\n"
		for _, f := range []string{"in.jsonl", "out.jsonl"} {
			if err := os.WriteFile(filepath.Join(dir, f), []byte(data), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		_, err := runCommand(t, append([]string{"run", "--local"}, args...)...)
		if errs.KindOf(err) != errs.Invalid {
			t.Errorf("%s: error = %v, want Invalid", name, err)
		}
		for _, f := range []string{"in.jsonl", "out.jsonl"} {
			if b, err := os.ReadFile(filepath.Join(dir, f)); err != nil || string(b) != data {
				t.Errorf("%s: %s = %q, %v; want it unchanged", name, f, b, err)
			}
		}
	}
}

// A local run reports source positions relative to the working directory, as `runink check` does.
func TestLocalRunSourcePositions(t *testing.T) {
	file := writeCountPipeline(t)
	dir := filepath.Dir(file)
	for name, text := range map[string]string{
		"fail.dsl":    strings.NewReplacer(`name="in")`, `name="in", on_error=fail)`, "\n    @dlq(\"file://bad.jsonl\")\n", "").Replace(countDSL),
		"clash.dsl":   strings.NewReplacer(`Feature: Count`, "@param(\"p\", default=\"out\")\nFeature: Count", `"file://bad.jsonl"`, `"file://${p}.jsonl", name="bad"`).Replace(countDSL),
		"bad.jsonl":   "{\"a\":\"x\"}\n",
		"unknown.dsl": strings.Replace(countDSL, "a > 1", "b > 1", 1),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(filepath.Dir(dir))
	d := filepath.Base(dir)
	for _, tc := range []struct{ name, file, want string }{
		{"relative path", d + "/fail.dsl", d + "/fail.dsl:6:5: source in: "},
		{"absolute path", dir + "/fail.dsl", dir + "/fail.dsl:6:5: source in: "},
		{"conflicting outputs", d + "/clash.dsl", d + "/clash.dsl:16:5: run locally: sink out (" + d + "/clash.dsl:13:5) and dlq "},
		{"compiler diagnostic", d + "/unknown.dsl", d + "/unknown.dsl:9:28: error["},
	} {
		_, stderr, status := runink(t, "", "run", "--local", tc.file, "--input", "in="+filepath.Join(dir, "bad.jsonl"))
		if status == 0 || !strings.HasPrefix(stderr, tc.want) {
			t.Errorf("%s: status %d, stderr %q; want a failure starting with %q", tc.name, status, stderr, tc.want)
		}
	}
	if _, stderr, _ := runink(t, "", "check", d+"/unknown.dsl"); !strings.Contains(stderr, "= contracts.Row ("+d+"/contracts/row.go:3) has: a\n") {
		t.Errorf("check does not show the contract's path relative to the working directory:\n%s", stderr)
	}
	t.Chdir(d)
	if _, stderr, _ := runink(t, "", "run", "--local", "fail.dsl", "--input", "in=bad.jsonl"); !strings.HasPrefix(stderr, "fail.dsl:6:5: ") {
		t.Errorf("run from the pipeline's directory: stderr = %q, want it to start with fail.dsl:6:5", stderr)
	}
}
