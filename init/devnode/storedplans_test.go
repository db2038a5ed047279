package devnode

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/bundle"
)

// The control plane assigns these plans a connection for each edge, and the agent converts them to links.
func TestStoredPlansWithSeveralSlices(t *testing.T) {
	d := start(t, nil)
	dir := absolute(t, repository, "internal", "migrate", "testdata", "plans")
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	want, wantErr := os.ReadFile(filepath.Join(dir, "want.csv"))
	if err := errors.Join(err, wantErr); err != nil || len(files) == 0 {
		t.Fatalf("found no plans: %v", err)
	}
	d.waitFor(upMessage)
	for _, file := range files {
		id := strings.TrimSpace(d.runCLI("run", "--herd", "dev", "--input", "rows="+filepath.Join(dir, "rows.csv"), bundleOf(t, file)))
		d.runCLI("watch", id)
		if got := d.runCLI("artifact", "get", id+"/out"); strings.TrimSpace(got) != strings.TrimSpace(string(want)) {
			t.Errorf("%s wrote %q, want %q", filepath.Base(file), got, want)
		}
	}
}

// bundleOf returns the path of a bundle with the plan in file.
func bundleOf(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	p := &plan.Plan{}
	if err := errors.Join(err, json.Unmarshal(text, p)); err != nil {
		t.Fatal(err)
	}
	out, err := os.Create(filepath.Join(t.TempDir(), "stored.bundle"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = bundle.Write(out, &bundle.Contents{Plan: p})
	if err := errors.Join(err, out.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Name()
}
