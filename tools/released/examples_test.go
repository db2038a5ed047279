package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// Every example of the previous release must compile, and those that need no server must run. The test uses bin/runink,
// which `make test` builds first.
//
//test:covers pipeline sdk cmd/runink
func TestExamplesOfThePreviousRelease(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	runink, err := filepath.Abs("../../bin/runink")
	if err != nil {
		t.Fatal(err)
	}
	examples := filepath.Join(Source(t, "examples"), "examples")
	run := func(dir string, command ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Dir = filepath.Join(examples, dir)
		// Examples without a host take it from the environment. Compiling does not connect to it.
		cmd.Env = append(os.Environ(), "PGHOST=127.0.0.1", "KAFKA_BOOTSTRAP_SERVERS=127.0.0.1:9092", "AWS_REGION=us-east-1", "AWS_ENDPOINT_URL=http://127.0.0.1:9000")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s: %q: %v\n%s", dir, command, err, out)
		}
		return string(out)
	}
	if err := os.MkdirAll(filepath.Join(examples, "documents/build/site-packages/pypdf-6.0.dist-info"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{ // the files that the examples' users produce first
		"documents/build/site-packages/pypdf-6.0.dist-info/METADATA": "Name: pypdf\nVersion: 6.0\n",
		"gpu-site/model.json":   "{}",
		"accounting/jobs.jsonl": `{"account":"a","user":"u","elapsed_seconds":3600,"cpus":2,"user_cpu_seconds":1800,"system_cpu_seconds":0}`,
	} {
		if err := os.WriteFile(filepath.Join(examples, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	pipelines, err := filepath.Glob(filepath.Join(examples, "*", "*.dsl"))
	if err != nil || len(pipelines) == 0 {
		t.Fatalf("the release has no examples: %v", err)
	}
	for _, file := range pipelines {
		run(".", runink, "check", file)
		if filepath.Base(file) == "states.dsl" { // It writes to standard output, so it has no plan for a cluster.
			continue
		}
		planOf := func() string { return run(".", runink, "plan", "--offline", "--output", "json", file) }
		if with, without := withLanguage(t, file, languageAnnotation+"\n", planOf), withLanguage(t, file, "", planOf); with != without {
			t.Errorf("%s has this plan with %s:\n%s\nand this one without:\n%s", file, languageAnnotation, with, without)
		}
	}
	run("tickets", runink, "test", "tickets.dsl")
	run("accounting", runink, "run", "--local", "usage.dsl")
	run("flights", runink, "test", "flights.dsl")
	run("flights", runink, "run", "--local", "flights.dsl")
	run("flights", "go", "run", "./verify", "out")
	if out := run("flights", runink, "run", "--local", "states.dsl"); !strings.Contains(out, "state,flights,mean_delay\nME,41,12.585365853658537\n") {
		t.Errorf("unexpected result of states.dsl:\n%s", out)
	}
}

const languageAnnotation = `@language("0.5")`

// withLanguage gives a file the annotation, or none, and returns its plan without what depends on the file's text.
func withLanguage(t *testing.T, file, annotation string, planOf func() string) string {
	t.Helper()
	original, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text := regexp.MustCompile(regexp.QuoteMeta(languageAnnotation)+`\s*`).ReplaceAllString(string(original), "")
	at := regexp.MustCompile(`(?m)^ *(Feature|Scenario):`).FindStringIndex(text)[0]
	if err := os.WriteFile(file, []byte(text[:at]+annotation+text[at:]), 0o600); err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile(`(?m)^\s*"(code_digest|declarations_digest|text|line)":.*\n`).ReplaceAllString(planOf(), "")
}
