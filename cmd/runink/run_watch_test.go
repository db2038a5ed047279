package main

import (
	"context"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/clibase"
)

func TestWatchedFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	const dsl = "@source(\"file://in.csv\") @contract(\"row.odcs.yaml#a\")\n\n@step(\"sql\", file=\"sql/q.sql\")\n\n@step(\"Score\")\n\n@sink(\"file://out.csv\""
	saveByRename(t, "p.dsl", dsl)
	saveByRename(t, "lib/a/a.go", "")
	for name, want := range map[string]bool{
		"p.dsl": true, "row.odcs.yaml": true, "sql/q.sql": true, "steps.go": true, "contracts/c.go": true, "lib/a/a.go": true, "go.mod": true,
		"in.csv": false, "out.csv": false, "other.sql": false, ".#steps.go": false, "steps_test.go": false,
	} {
		code := findCode("p.dsl")
		saveByRename(t, name, dsl)
		if got := !code.versions().equal(code.initial); got != want {
			t.Errorf("saving %s: changed = %t, want %t", name, got, want)
		}
	}
}

func TestWatchRunsAgain(t *testing.T) {
	t.Chdir(t.TempDir())
	const dsl = "@source(\"file://in.csv\", name=t)\n\n@step(\"sql\", file=\"q.sql\")\n\n@sink(\"file://first.csv\")\n\n@dlq(\"file://bad.jsonl\")\n"
	saveByRename(t, "in.csv", "n\n1\n")
	saveByRename(t, "p.dsl", dsl)
	saveByRename(t, "q.sql", "SELECT nope FROM t")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out transcript
	root, done := newRootCmd(), make(chan error, 1)
	root.SetArgs([]string{"run", "--local", "--watch", "p.dsl"})
	root.SetOut(&out)
	root.SetErr(&out)
	go func() { done <- root.ExecuteContext(ctx) }()
	out.expect(t, "E220", "watching")
	saveByRename(t, "q.sql", "SELECT n FROM t")
	out.expect(t, "again", "first.csv", "watching")
	saveByRename(t, "p.dsl", strings.Replace(dsl, "first", "second", 1))
	out.expect(t, "again", "second.csv", "watching")
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
	for want, args := range map[string][]string{"requires --local": {"p.dsl"}, "standard input": {"p.dsl", "--local", "-i", "t=-"}, "no such file": {"none.dsl", "--local"}} {
		if _, stderr, status := runink(t, "", append([]string{"run", "--watch"}, args...)...); status == clibase.ExitOK || !strings.Contains(stderr, want) {
			t.Errorf("%q: got %q and status %d, want %q", args, stderr, status, want)
		}
	}
}
