package projectfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/lang/projectroot"
)

func TestFilesAsPeopleWriteThem(t *testing.T) {
	const prod = "prod prod true map[a:1]"
	for text, want := range map[string]string{
		"name:\u00a0a\rtargets:\r\u00a0\u00a0prod: {herd: prod, schedules: paused, vars: {a: 1}}":                               prod,
		"---\nname: a\ntargets:\n  dev: &d {herd: dev, schedules: paused, vars: {a: 1}}\n  prod: {herd: prod, <<: [*d]}\n---\n": prod,
		"name: a\ntargets:\n  dev: &d {<<: *d}\n": "merges itself",
		"name: a\n---\ntargets: {prod: {}}\n":     "runink.yaml:3:1: error[E221]: the file has a second YAML document",
		"name: a\nvars: {city: Z\xfcrich}\n":      "runink.yaml:2: error[E221]: invalid YAML: the line is not UTF-8",
		"name: a\nvars:\n\tx: 1\n":                "runink.yaml:3: error[E221]: invalid YAML: the line is indented with a tab",
		"```yaml\nname: a\n```\n":                 "runink.yaml:1: error[E221]: invalid YAML: the line is a Markdown fence",
		"name: a\nvars: {x: “1”}\n":               "variable x begins with a typographic quote",
		"name: a\nvars: {x: \"“1”\"}\n":           "map[x:“1”]",
	} {
		dir, diags := t.TempDir(), &lang.Diagnostics{}
		if err := os.WriteFile(filepath.Join(dir, projectroot.FileName), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		f := Read(dir, diags)
		got := diags.Render()
		if f != nil {
			last := f.Targets[len(f.Targets)-1]
			got = fmt.Sprintln(last.Name, last.Herd, last.Paused, last.Vars)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q gives %s\nwant %s", text, got, want)
		}
	}
}
