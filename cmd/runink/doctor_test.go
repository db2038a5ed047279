package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/cmd/runink/clibase"
)

// TestDoctorOnThisMachine checks that every finding has a name and a reason, and that the exit status agrees with
// the findings. It does not depend on which checks this machine passes.
func TestDoctorOnThisMachine(t *testing.T) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "config.json"))
	t.Setenv(envContext, "")
	out, err := cli(t, "", "doctor", "-o", "json")
	var got struct {
		Checks  []doctor.Finding
		Lacking int
	}
	if jerr := json.Unmarshal([]byte(out), &got); jerr != nil {
		t.Fatalf("cannot parse the output: %v\n%s", jerr, out)
	}
	if (err != nil) != (got.Lacking > 0) || err != nil && clibase.ExitCode(err) != exitFailed {
		t.Errorf("%d checks failed, but the error is %v", got.Lacking, err)
	}
	groups := map[string]int{}
	for _, f := range got.Checks {
		groups[f.Group]++
		if f.Name == "" || f.Reason == "" || f.Result == doctor.Lacking && f.NextStep == "" {
			t.Errorf("finding %+v is incomplete", f)
		}
	}
	if groups["node"] < 10 || groups["pipelines"] != 2 || groups["machines"] != 2 || groups["cluster"] != 1 {
		t.Errorf("checks per group = %v, want at least 10 for node, 2 for pipelines, 2 for machines and 1 for cluster", groups)
	}
	if out, err := cli(t, "", "doctor", "--for", "pipelines"); err != nil || strings.Contains(out, "cgroup") || !strings.Contains(out, "go1.") {
		t.Errorf("doctor --for pipelines: error = %v, want success with only the pipeline checks\n%s", err, out)
	}
	for _, args := range [][]string{{"--for", "moon"}, {"--for", "node", "--node", "n1"}} {
		if _, err := cli(t, "", append([]string{"doctor"}, args...)...); clibase.ExitCode(err) != clibase.ExitUsage {
			t.Errorf("doctor %v: error = %v, want a usage error", args, err)
		}
	}
}

func TestNodeStateShowsClockSkew(t *testing.T) {
	n2, n3 := &v1.Node{Name: "n2", ClockAhead: durationpb.New(2 * time.Hour)}, &v1.Node{Name: "n3", ClockAhead: durationpb.New(-12*time.Second - time.Millisecond)}
	for n, want := range map[*v1.Node]string{n2: "ready,clock+2h0m0s", n3: "ready,clock-12s"} {
		n.State = "ready"
		if got := nodeState(n); got != want {
			t.Errorf("the listed state is %s, want %s", got, want)
		}
	}
}

// The checks build their commands from text, so nothing else notices a command that does not exist.
func TestRepairCommandsExist(t *testing.T) {
	literal := regexp.MustCompile(`[cC]ommand *(?::|=|:=) *"runink ([a-z][a-z -]*?)(?: --| [A-Z%]|")`)
	root := newRootCmd()
	for _, pattern := range []string{"internal/health/*.go", "controlplane/service/*.go", "controlplane/services/*/*.go"} {
		files, err := filepath.Glob("../../" + pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("no files match %s: %v", pattern, err)
		}
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range literal.FindAllStringSubmatch(string(source), -1) {
				if c, rest, err := root.Find(strings.Fields(m[1])); err != nil || len(rest) > 0 && c.HasSubCommands() {
					t.Errorf("%s names `runink %s`, which does not exist", file, m[1])
				}
			}
		}
	}
}
