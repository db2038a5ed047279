//go:build cluster

package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// version is the tag of the commit that publish creates.
const version = "v0.7.1"

// docCommands returns the command blocks under a heading of docs/start/install.md.
func docCommands(t *testing.T, heading string) []string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "start", "install.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var blocks []string
	for i, part := range strings.Split(section, "\n```\n") {
		if i%2 == 1 {
			blocks = append(blocks, part)
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("docs/start/install.md has no commands under %q", heading)
	}
	return blocks
}

// publish commits the current working tree to a temporary repository. It returns environment variables that redirect
// the project's Git URL to that repository. The commit has a fixed date and no parent, so the same tree always
// produces the same commit.
func publish(t *testing.T) (env []string) {
	t.Helper()
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	repository := filepath.Join(t.TempDir(), "runink.git")
	date := "2026-01-02T03:04:05Z"
	commit := []string{
		"GIT_DIR=" + repository, "GIT_WORK_TREE=" + root, "GIT_AUTHOR_DATE=" + date, "GIT_COMMITTER_DATE=" + date,
		"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@example.org", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@example.org",
	}
	run(t, root, nil, "git", "init", "--quiet", "--bare", "--initial-branch=main", repository)
	run(t, root, commit, "git", "add", "--all", ".")
	run(t, root, commit, "git", "commit", "--quiet", "--message=test")
	run(t, root, commit, "git", "tag", version)
	return []string{"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + repository + ".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/runink/runink"}
}

// run runs a command and returns its output. It fails the test if the command fails.
func run(t *testing.T, dir string, env []string, argv ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(argv, " "), err, out)
	}
	return string(out)
}

// The go command installs the latest version from the project's URL, and a program outside the checkout imports the
// sdk. All other modules come from this machine's module cache.
//
//test:covers go.mod sdk cmd connectors docs/start/install.md
func TestGoInstall(t *testing.T) {
	dir := t.TempDir()
	cache := strings.TrimSpace(run(t, dir, nil, "go", "env", "GOMODCACHE"))
	env := append(publish(t),
		"GOPRIVATE=github.com/runink/runink", "GOPROXY=file://"+cache+"/cache/download", "GOSUMDB=off",
		"GOMODCACHE="+filepath.Join(dir, "modules"), "GOPATH="+dir, "GOBIN=",
		"GOFLAGS=-trimpath -gcflags=all=-dwarf=false -modcacherw", "CGO_ENABLED=0", "GOWORK=off",
	)
	page := docCommands(t, "With Go")
	if out := run(t, dir, env, "bash", "-euc", page[0]+"\nrunink version --client"); !strings.Contains(out, version) {
		t.Errorf("unexpected version output:\n%s", out)
	}

	moduleDir := filepath.Join(dir, "user")
	if err := os.Mkdir(moduleDir, 0o755); err != nil {
		t.Fatal(err)
	}
	program := `package main

import (
	"context"
	"fmt"

	"github.com/runink/runink/sdk"
)

func least(ctx *sdk.Context) string {
	n, _ := ctx.Param("least")
	return n
}

func main() {
	fmt.Println(least(sdk.NewContext(context.Background(), nil, map[string]string{"least": "7"}, nil)))
}
`
	if err := os.WriteFile(filepath.Join(moduleDir, "main.go"), []byte(program), 0o644); err != nil {
		t.Fatal(err)
	}
	run(t, moduleDir, env, "go", "mod", "init", "example.org/user")
	run(t, moduleDir, env, "go", "get", "github.com/runink/runink/sdk@"+version)
	run(t, moduleDir, env, "go", "mod", "tidy")
	if out := run(t, moduleDir, env, "go", "run", "."); out != "7\n" {
		t.Errorf("program output = %q, want 7", out)
	}
	mod, err := os.ReadFile(filepath.Join(moduleDir, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(mod), " v"); n != 1 {
		t.Errorf("the sdk pulls in other modules:\n%s", mod)
	}

	run(t, dir, env, "bash", "-euc", page[1])
	if leftovers, err := os.ReadDir(filepath.Join(dir, "bin")); err != nil || len(leftovers) > 0 {
		t.Errorf("uninstalling left %v (%v)", leftovers, err)
	}
}
