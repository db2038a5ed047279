package docs

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestFormatOfThePage builds runink with the format that docs/develop/adding-formats.md adds, and reads and writes a
// file with it.
//
//test:covers pipeline/format docs/develop/adding-formats.md
func TestFormatOfThePage(t *testing.T) {
	page := text(t, filepath.Join(root, "docs/develop/adding-formats.md"))
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(page, -1)
	if len(blocks) != 2 {
		t.Fatalf("%d blocks of Go, not a package and its registration", len(blocks))
	}
	const list, last = "pipeline/format/formats/formats.go", "\t&parquet.Def,\n"
	registered := strings.Replace(text(t, filepath.Join(root, list)), last, last+blocks[1][1], 1)
	registered = strings.Replace(registered, "import (\n", "import (\n\t\"github.com/runink/runink/pipeline/format/logfmt\"\n", 1)

	dir := t.TempDir()
	top, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	overlay := map[string]string{}
	for name, code := range map[string]string{"pipeline/format/logfmt/logfmt.go": blocks[0][1], list: registered} {
		file := filepath.Join(dir, filepath.Base(name))
		write(t, file, code)
		overlay[filepath.Join(top, name)] = file
	}
	said, err := json.Marshal(map[string]any{"Replace": overlay})
	if err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dir, "overlay.json"), string(said))
	runink := filepath.Join(dir, "runink")
	run := func(at, name string, args ...string) string {
		t.Helper()
		cmd := exec.Command(name, args...)
		cmd.Dir = at
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	run(top, "go", "build", "-overlay", filepath.Join(dir, "overlay.json"), "-o", runink, "./cmd/runink")

	write(t, filepath.Join(dir, "server.logfmt"), `level=info msg="order stored" id=17 took=0.25
level=warn msg="slow \"disk\"" id=18 took=2
out of memory
level=info msg=started id=19 took=1.5
`)
	if got := run(dir, runink, "show", "server.logfmt"); !regexp.MustCompile(`took +float64`).MatchString(got) || !strings.Contains(got, `slow "disk"`) {
		t.Errorf("show says\n%s", got)
	}
	run(dir, runink, "init", "server.logfmt")
	run(dir, runink, "run", "--local", "server.dsl")
	if got := text(t, filepath.Join(dir, "out", "server.jsonl")); !strings.HasPrefix(got, `{"level":"info","msg":"order stored","id":17,"took":0.25}`) {
		t.Errorf("the pipeline of init wrote\n%s", got)
	}

	write(t, filepath.Join(dir, "slow.dsl"), `Feature: Slow requests

  Scenario: Slow requests

    @source("file://server.logfmt", name="lines")
    Given the log

    @step("filter", where="took > 1", name="slow")
    When only slow requests are left

    @sink("file://slow.logfmt", name="out")
    Then they are stored

    @dlq("file://rejected.jsonl")
`)
	run(dir, runink, "run", "--local", "slow.dsl")
	want := "level=\"warn\" msg=\"slow \\\"disk\\\"\" id=18 took=2\nlevel=\"info\" msg=\"started\" id=19 took=1.5\n"
	if got := text(t, filepath.Join(dir, "slow.logfmt")); got != want {
		t.Errorf("the sink holds\n%s, not\n%s", got, want)
	}
	if got := text(t, filepath.Join(dir, "rejected.jsonl")); strings.Count(got, "\n") != 1 || !strings.Contains(got, "out of memory") {
		t.Errorf("rejected are\n%s", got)
	}
}

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func text(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
