package connectortest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/migrate"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/local"
)

// releasedPlanFile has the output of a release's `runink plan`. If the directory of a run has one, Start runs that plan.
const releasedPlanFile = "released-plan.json"

func capturePlan(t *testing.T, program, state, file, releaseDir string) {
	cmd := exec.CommandContext(t.Context(), program, "plan", "--offline", "--output", "json", "--state", state, file)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(program))
	var log, compact bytes.Buffer
	cmd.Stderr = &log
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, &log)
	}
	must(t, json.Compact(&compact, out))
	must(t, os.WriteFile(filepath.Join(releaseDir, releasedPlanFile), compact.Bytes(), 0o644))
}

// changesOf compares a plan with the checkpoint in dir.
func changesOf(t *testing.T, dir string, p *plan.Plan) []checkpoint.Change {
	last, err := local.ReadState(filepath.Join(dir, "state"), p.Name)
	must(t, err)
	layout, err := checkpoint.LayoutOf(p, func(s string) (string, error) { return s, nil })
	must(t, err)
	return last.Changes(layout, nil)
}

func resumesWithNewPlan(t *testing.T, dir, dsl string) bool {
	r := Compile(t, dir, dsl, filepath.Join(dir, "state"))
	return !r.Diags.HasErrors() && migrate.WhyNotResume(r.Plans[0], changesOf(t, dir, r.Plans[0])) == ""
}

var serverPort = regexp.MustCompile(`(127\.0\.0\.1:|"port":")(\d+)`)

// withCurrentPort replaces the port of the release's server with that of the test's, which dsl or the environment names.
func withCurrentPort(text []byte, dsl string) []byte {
	port := cmp.Or(os.Getenv("PGPORT"), os.Getenv("MYSQL_TCP_PORT"))
	if m := serverPort.FindStringSubmatch(dsl + " " + os.Getenv("KAFKA_BOOTSTRAP_SERVERS") + " " + os.Getenv("AWS_ENDPOINT_URL")); m != nil {
		port = m[2]
	}
	if port == "" {
		return text
	}
	return serverPort.ReplaceAll(text, []byte("${1}"+port))
}

// moveIdentity keeps the checkpoint in dir from being taken for that of a pipeline with another server.
func moveIdentity(t *testing.T, dir, dsl string) {
	file := filepath.Join(dir, "state", "checkpoint.json")
	text, err := os.ReadFile(file)
	must(t, err)
	var members map[string]json.RawMessage
	must(t, json.Unmarshal(text, &members))
	if identity, ok := members["identity"]; ok {
		members["identity"] = withCurrentPort(identity, dsl)
	}
	text, err = json.Marshal(members)
	must(t, err)
	must(t, os.WriteFile(file, text, 0o600))
}

// adoptPlan makes the runs in dir use the plan of a release.
func adoptPlan(t *testing.T, releaseDir, dir, dsl string) {
	text, err := os.ReadFile(filepath.Join(releaseDir, releasedPlanFile))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, releasedPlanFile), withCurrentPort(text, dsl), 0o600))
	must(t, migrate.CheckAdoption(changesOf(t, dir, adoptedPlan(t, dir).Plans[0])))
	t.Log("resuming with the release's plan")
}

// adoptedPlan returns nil unless adoptPlan was called for dir.
func adoptedPlan(t *testing.T, dir string) *compile.Result {
	p, err := migrate.ReadPlan(filepath.Join(dir, releasedPlanFile), "t")
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	must(t, err)
	return &compile.Result{Dir: dir, Diags: &lang.Diagnostics{}, Plans: []*plan.Plan{p}}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
