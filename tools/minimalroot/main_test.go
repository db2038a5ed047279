package main

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// probe fails unless it runs as the user, without a shell and without the checkout's ignored files.
const probe = `package main

import "os"

func main() {
	for _, path := range []string{"/bin/sh", "/usr/share", "ignored", ".git"} {
		if _, err := os.Stat(path); err == nil {
			panic(path)
		}
	}
	if os.Getuid() != 1000 {
		panic("not the user")
	}
	if err := os.WriteFile("/home/user/go/pkg/mod/new", nil, 0o600); err != nil {
		panic(err)
	}
	if err := os.WriteFile("output", nil, 0o600); err != nil {
		panic(err)
	}
	os.Exit(7)
}
`

func TestOnlyGoAndItsCachesAreShared(t *testing.T) {
	testenv.Needs(t, testenv.Root)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, modules, temp := t.TempDir(), t.TempDir(), t.TempDir()
	program := filepath.Join(t.TempDir(), "minimalroot")
	must(exec.CommandContext(t.Context(), "go", "build", "-o", program, ".").Run())
	must(exec.CommandContext(t.Context(), "git", "init", dir).Run())
	for file, text := range map[string]string{"probe.go": probe, ".gitignore": "ignored", "ignored": ""} {
		must(os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644))
	}
	cmd := exec.CommandContext(t.Context(), program, "go", "run", "probe.go")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOMODCACHE="+modules, "TMPDIR="+temp)
	out, err := cmd.CombinedOutput()
	if err == nil || strings.TrimSpace(string(out)) != "exit status 7" {
		t.Fatalf("the probe ended with %v, want its exit status 7:\n%s", err, out)
	}
	info, err := os.Stat(filepath.Join(modules, "new"))
	must(err)
	if owner := info.Sys().(*syscall.Stat_t).Uid; owner != 0 {
		t.Errorf("the new file in the cache belongs to %d, want root", owner)
	}
	if _, err := os.Stat(filepath.Join(dir, "output")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the probe wrote to the checkout: %v", err)
	}
	if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
		t.Errorf("temporary files remain: %v, %v", left, err)
	}
}
