package docs

import (
	"archive/zip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/tools/testenv"
)

// TestConnectors checks that connect.Schemes and the pages that list the built-in connectors match the directories
// cmd/runink-connect-*.
func TestConnectors(t *testing.T) {
	dirs, err := filepath.Glob(filepath.Join(root, "cmd", "runink-connect-*"))
	if err != nil {
		t.Fatal(err)
	}
	var schemes []string
	page := readFile(t, filepath.Join(root, "docs/pipelines/connectors.md"))
	for _, dir := range dirs {
		name := filepath.Base(dir)
		schemes = append(schemes, strings.TrimPrefix(name, "runink-connect-"))
		if !strings.Contains(page, "| `"+name+"` |") {
			t.Errorf("docs/pipelines/connectors.md has no row for %s", name)
		}
	}
	if !slices.Equal(schemes, connect.Schemes) {
		t.Errorf("connect.Schemes = %v, want %v to match cmd/", connect.Schemes, schemes)
	}
	if binaries := "-connect-{" + strings.Join(schemes, ",") + "}"; !strings.Contains(readFile(t, filepath.Join(root, "docs/start/install.md")), binaries) {
		t.Errorf("the uninstall command in docs/start/install.md does not list %s", binaries)
	}
}

// TestConnectorOfThePage builds the example connector in docs/develop/adding-connectors.md as a separate module, and
// uses it to read a zip archive.
//
//test:covers sdk/connector pipeline/connect docs/develop/adding-connectors.md
func TestConnectorOfThePage(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	page := readFile(t, filepath.Join(root, "docs/develop/adding-connectors.md"))
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(page, -1)
	if len(blocks) != 1 {
		t.Fatalf("found %d Go code blocks, want 1", len(blocks))
	}
	absRoot, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	dir, bin := t.TempDir(), t.TempDir()
	t.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	run := func(workDir, name string, args ...string) (string, error) {
		t.Helper()
		cmd := exec.Command(name, args...)
		// Keep the caller's GOFLAGS, because other flags would miss the build cache for every package.
		cmd.Dir, cmd.Env = workDir, append(os.Environ(), "GOBIN="+bin, "GOFLAGS="+os.Getenv("GOFLAGS")+" -mod=mod", "GOWORK=off")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	mustRun := func(workDir, name string, args ...string) {
		t.Helper()
		if out, err := run(workDir, name, args...); err != nil {
			t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
		}
	}
	writeFile(t, filepath.Join(dir, "main.go"), blocks[0][1])
	mustRun(dir, "go", "mod", "init", "example.com/runink-connect-zip")
	mustRun(dir, "go", "mod", "edit", "-require=github.com/runink/runink@v0.0.0", "-replace=github.com/runink/runink="+absRoot)
	mustRun(dir, "go", "install", ".")
	mustRun(absRoot, "go", "build", "-o", bin, "./cmd/runink")

	f, err := os.Create(filepath.Join(dir, "2024.zip"))
	if err != nil {
		t.Fatal(err)
	}
	z := zip.NewWriter(f)
	for name, content := range map[string]string{"may.csv": "day,sold\n1,5\n2,7\n", "notes.txt": "no table"} {
		w, err := z.Create(name)
		if err == nil {
			_, err = w.Write([]byte(content))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(dir, "sold.dsl"), `@source("zip://`+dir+`/2024.zip/*.csv", name="days")

@step("aggregate", key=[], sold="sum(sold)")

@sink("file://sold.jsonl")

@dlq("file://bad.jsonl")
`)
	for _, args := range [][]string{{"show"}, {"contract", "infer"}} {
		out, err := run(dir, "runink", append(args, "zip://"+dir+"/2024.zip/*.csv")...)
		if err != nil || !regexp.MustCompile(`(?i)\bsold +int`).MatchString(out) {
			t.Errorf("%s: %v\n%s", args, err, out)
		}
	}
	mustRun(dir, "runink", "run", "--local", "sold.dsl")
	if got := readFile(t, filepath.Join(dir, "sold.jsonl")); got != `{"sold":12}`+"\n" {
		t.Errorf("sold.jsonl = %s, want one row with sold=12", got)
	}
	writeFile(t, filepath.Join(dir, "wrong.dsl"), `@source("zip://`+dir+`/2024.zip", format=csv)

@sink("file://sold.jsonl")

@dlq("file://bad.jsonl")
`)
	if out, err := run(dir, "runink", "check", "wrong.dsl"); err == nil || !strings.Contains(out, "does not specify a file in an archive") || !strings.Contains(out, "wrong.dsl:1:10") {
		t.Errorf("runink check with an invalid URI: got error %v, want the connector's message at wrong.dsl:1:10; output:\n%s", err, out)
	}
}
