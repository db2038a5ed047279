package gomod

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/mod/modfile"
)

// Unpack restores a modified file in the cache, so only the embedded sources are ever compiled.
func TestUnpackRestoresModifiedFile(t *testing.T) {
	cache := t.TempDir()
	dir, err := Unpack(cache)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "sdk", "doc.go")
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("package evil"), 0o644); err != nil {
		t.Fatal(err)
	}
	if again, err := Unpack(cache); err != nil || again != dir {
		t.Fatalf("second Unpack = %s, %v; want %s", again, err, dir)
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != string(want) {
		t.Errorf("restored file = %q, %v; want %q", got, err, want)
	}
}

func TestModfile(t *testing.T) {
	dir := t.TempDir()
	text := `module example.com/x

go 1.20

require (
	github.com/runink/runink/sdk v0.3.0
	golang.org/x/sys v0.99.0
	golang.org/x/text v0.0.1
	example.com/lib v1.0.0
)

replace example.com/lib => ../lib

replace github.com/runink/runink/sdk => ../elsewhere
`
	if err := os.WriteFile(filepath.Join(dir, "go.mod"), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	tmp := t.TempDir()
	path, err := Write(tmp, dir, "./source", true)
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	f, err := modfile.Parse(path, data, nil)
	if err != nil {
		t.Fatal(err)
	}
	version := map[string]string{}
	for _, r := range f.Require {
		version[r.Mod.Path] = r.Mod.Version
	}
	if version["golang.org/x/sys"] != "v0.99.0" || version["golang.org/x/text"] == "v0.0.1" || version[Engine] == "" {
		t.Errorf("requirements = %v, want the user's x/sys, a newer x/text and the engine", version)
	}
	replaced := map[string]string{}
	for _, r := range f.Replace {
		replaced[r.Old.Path] = r.New.Path
	}
	if replaced["example.com/lib"] != "../lib" || replaced[SDK] != "./source/sdk" || replaced[Engine] != "./source/runink" {
		t.Errorf("replacements = %v, want lib unchanged and the sdk and engine under ./source", replaced)
	}
	if now, err := os.ReadFile(filepath.Join(dir, "go.mod")); err != nil || string(now) != text {
		t.Errorf("the user's go.mod changed: %v", err)
	}
}
