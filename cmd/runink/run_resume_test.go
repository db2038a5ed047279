package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/local"
)

const thresholdDSL = `@param("least", type=int, default=0)
@checkpoint(every=20ms)
Scenario: Big

@source("file://in/", follow=true)

@step("filter", where="id > ${least}")

@step("distinct", key=[id], within=1h)

@sink("-", format=jsonl)

@dlq("file://bad.jsonl")
`

// stoppedStream changes to a directory whose stream has a checkpoint, and returns the arguments that resume it.
func stoppedStream(t *testing.T) []string {
	t.Chdir(goModule(t, map[string]string{"in/1.csv": "id\n1\n", "big.dsl": thresholdDSL}))
	args := []string{"run", "--local", "--state", "state", "big.dsl"}
	runUntilFirstLine(t, args...)
	return args
}

// editManifest changes the members of the checkpoint in the current directory, and returns the new text.
func editManifest(t *testing.T, edit func(members map[string]any)) string {
	file := filepath.Join("state", "checkpoint.json")
	var members map[string]any
	if err := json.Unmarshal([]byte(textOfFile(t, file)), &members); err != nil {
		t.Fatal(err)
	}
	edit(members)
	text, err := json.Marshal(members)
	if err != nil {
		t.Fatal(err)
	}
	writeTree(t, ".", map[string]string{file: string(text)})
	return string(text)
}

func textOfFile(t *testing.T, file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The adopted plan has a condition that the source lacks, so the rows show which plan ran.
func TestStreamRunsThePlanOfItsCheckpoint(t *testing.T) {
	args := stoppedStream(t)
	compiled := mustRunCommand(t, "plan", "--offline", "--state", "state", "-o", "json", "big.dsl")
	older := strings.Replace(compiled, `$least"`, `$least + 10"`, 1)
	editManifest(t, func(members map[string]any) { delete(members, "plan") })
	for _, step := range []struct {
		name  string
		files map[string]string
		flags []string
		want  string
	}{
		{"adoption", map[string]string{"old.json": older, "in/2.csv": "id\n2\n12\n"}, []string{"--adopt-plan", "old.json"}, `{"id":12}`},
		{"unchanged source", map[string]string{"in/3.csv": "id\n3\n12\n13\n"}, nil, `{"id":13}`},
		{"another parameter", map[string]string{"in/4.csv": "id\n14\n24\n"}, []string{"--param", "least=10"}, `{"id":24}`},
		{"edited source", map[string]string{"big.dsl": thresholdDSL + "\n", "in/5.csv": "id\n1\n5\n"}, nil, `{"id":5}`},
	} {
		writeTree(t, ".", step.files)
		if got := runUntilFirstLine(t, append(args, step.flags...)...); got != step.want+"\n" {
			t.Fatalf("%s: got %q, want %s", step.name, got, step.want)
		}
	}
}

func TestRefusedAdoptionChangesNothing(t *testing.T) {
	args := stoppedStream(t)
	compiled := mustRunCommand(t, "plan", "--offline", "--state", "state", "-o", "json", "big.dsl")
	before := editManifest(t, func(members map[string]any) {
		delete(members, "plan")
		members["states"].(map[string]any)["distinct"] = map[string]string{"shape": "of another compiler"}
	})
	adopt := []string{"--adopt-plan", "old.json"}
	for name, c := range map[string]struct {
		plan  string
		flags []string
		want  string
	}{
		"no plan":        {"", nil, "a new plan would lose the state of distinct"},
		"missing file":   {"", []string{"--adopt-plan", "none.json"}, "no such file"},
		"not JSON":       {"plan", adopt, "is not a list of plans"},
		"other pipeline": {`[null, {"name": "other"}]`, adopt, "has no plan of the streaming pipeline big"},
		"other source":   {strings.Replace(compiled, `"code_digest": "sha256:`, `"code_digest": "sha256:0`, 1), adopt, "not compiled from the current source"},
		"other state":    {compiled, adopt, "the state of distinct would be lost"},
		"from scratch":   {compiled, append(adopt, "--reread"), "--reread discards the checkpoint"},
		"no state":       {compiled, append(adopt, "--state="), "does not resume a stream"},
		"no checkpoint":  {compiled, append(adopt, "--state=none"), "would be new"},
	} {
		writeTree(t, ".", map[string]string{"old.json": c.plan})
		if _, err := runCommand(t, append(args, c.flags...)...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
	if textOfFile(t, filepath.Join("state", "checkpoint.json")) != before {
		t.Error("the checkpoint has changed")
	}
}

// Language 0.4 gave string() of a date a time of day, so the keys of the old checkpoint would not match.
func TestOldKeysNeedTheOldPlan(t *testing.T) {
	dsl := strings.Replace(thresholdDSL, `"filter", where="id > ${least}"`, `"derive", id="string(day)"`, 1)
	t.Chdir(goModule(t, map[string]string{"in/1.csv": "day\n2026-01-01\n", "big.dsl": dsl}))
	args := []string{"run", "--local", "--state", "state", "big.dsl"}
	runUntilFirstLine(t, args...)
	editManifest(t, func(members map[string]any) { delete(members, "plan") })
	if _, err := runCommand(t, args...); err == nil || !strings.Contains(err.Error(), "step derive may now compute other values") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestDamagedPlanOfACheckpoint(t *testing.T) {
	args := stoppedStream(t)
	last, err := local.ReadState("state", "big")
	if err != nil {
		t.Fatal(err)
	}
	writeTree(t, ".", map[string]string{filepath.Join("state", "blobs", last.Plan.Digest): "{}"})
	if _, err := runCommand(t, args...); err == nil || !strings.Contains(err.Error(), "is corrupt") {
		t.Errorf("got %v, want a corrupt plan", err)
	}
	if got := runUntilFirstLine(t, append(args, "--reread")...); got != `{"id":1}`+"\n" {
		t.Errorf("--reread printed %q, want the first row", got)
	}
}
