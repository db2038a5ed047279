package worker

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestSandbox repeats itself in a child, because a process cannot leave the sandbox.
func TestSandbox(t *testing.T) {
	const envCache = "RUNINK_TEST_CACHE"
	if cache := os.Getenv(envCache); cache != "" {
		checkConfinement(t, cache)
		return
	}
	if !HasSandbox() {
		t.Skip("needs a kernel with Landlock")
	}
	cache := t.TempDir()
	if err := errors.Join(os.Mkdir(filepath.Join(cache, "query"), 0o700), os.WriteFile(filepath.Join(cache, "other"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestSandbox$", "-test.v")
	child.Env = append(os.Environ(), envCache+"="+cache)
	if out, err := child.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
		t.Errorf("%v\n%s", err, out)
	}
}

func checkConfinement(t *testing.T, cache string) {
	own := filepath.Join(cache, "query")
	if err := enterSandbox(own); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(own, "spill"), []byte("rows"), 0o600); err != nil {
		t.Errorf("write in the query's directory: %v", err)
	}
	if _, err := os.ReadFile(filepath.Join(cache, "other")); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("reading another file of the cache gives %v, want a refusal", err)
	}
	if err := os.WriteFile(filepath.Join(cache, "new"), nil, 0o600); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("writing outside the query's directory gives %v, want a refusal", err)
	}
}
