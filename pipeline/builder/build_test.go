package builder

import (
	"context"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/tools/testenv"
)

var flights = filepath.Join("..", "..", "examples", "flights")

// The example builds offline in a directory outside this project, and the build leaves that directory unchanged. A
// different directory and cache produce the same bytes. The program's result matches an independent computation.
//
//test:covers sdk pipeline/gostep pipeline/codegen pipeline/compile pipeline/builder pipeline/runtime examples/flights
func TestFlightsBundle(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Setenv("GOPROXY", "off")
	var digests []string
	var program string
	var dir string
	for _, name := range []string{"a", "another folder"} {
		dir = filepath.Join(t.TempDir(), name)
		if len(digests) > 0 { // go through a symbolic link, as home directories often do
			if err := os.Symlink(t.TempDir(), dir); err != nil {
				t.Fatal(err)
			}
			dir = filepath.Join(dir, name)
		}
		if err := os.CopyFS(dir, os.DirFS(flights)); err != nil {
			t.Fatal(err)
		}
		before := listTree(t, dir)
		cache := t.TempDir()
		r, err := compile.Compile(t.Context(), filepath.Join(dir, "flights.dsl"))
		if err != nil {
			t.Fatal(err)
		}
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		out := filepath.Join(t.TempDir(), "flights.bundle")
		digest, err := Bundle(t.Context(), r.Plans[0], r.Dir, cache, out)
		if err != nil {
			t.Fatal(err)
		}
		if after := listTree(t, dir); after != before {
			t.Errorf("the build changed the user's directory:\n%s\nwas\n%s", after, before)
		}
		digests = append(digests, digest)
		program = extract(t, out, digest)
		cached, err := filepath.Glob(filepath.Join(cache, "*"))
		if err != nil || len(cached) != 1 {
			t.Errorf("the cache contains %v, want only the sources (%v)", cached, err)
		}
	}
	if digests[0] != digests[1] {
		t.Errorf("the two directories produced different digests, %s and %s", digests[0], digests[1])
	}
	if out, err := exec.Command(program, "local", "-dir", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	verify := exec.Command("go", "run", "./verify", "out")
	verify.Dir = dir
	if out, err := verify.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func extract(t *testing.T, path, digest string) string {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	program := filepath.Join(t.TempDir(), "main")
	b, err := bundle.ReadTo(f, func(_ bundle.Program, r io.Reader) error {
		dec, err := zstd.NewReader(r)
		if err != nil {
			return err
		}
		defer dec.Close()
		data, err := io.ReadAll(dec)
		if err != nil {
			return err
		}
		return os.WriteFile(program, data, 0o755)
	})
	if err != nil {
		t.Fatal(err)
	}
	if b.Digest != digest {
		t.Errorf("Bundle returned digest %s, but Read returned %s", digest, b.Digest)
	}
	for _, want := range []string{"example.com/flights", gomod.Engine, gomod.SDK} {
		if !strings.Contains(string(b.SBOM), want) {
			t.Errorf("the SBOM does not list %s", want)
		}
	}
	return program
}

func listTree(t *testing.T, dir string) string {
	t.Helper()
	var b strings.Builder
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		b.WriteString(p + " " + info.Mode().String() + " " + info.ModTime().String() + "\n")
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestBundleReplacesOnlyOnSuccess(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	r, err := compile.Compile(t.Context(), filepath.Join(flights, "flights.dsl"))
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "x.bundle")
	if err := os.WriteFile(path, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Bundle(ctx, r.Plans[0], r.Dir, t.TempDir(), path); err == nil {
		t.Error("a cancelled build succeeded")
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "old" {
		t.Errorf("bundle after a cancelled build = %q, %v; want \"old\"", got, err)
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("leftover files: %v", entries)
	}
}

// A module is built with the sdk and engine embedded in this binary, regardless of how its go.mod requires or
// replaces them.
//
//test:covers sdk pipeline/gomod pipeline/builder
func TestModulesThatNameTheSDK(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Setenv("GOPROXY", "off")
	for name, lines := range map[string]string{
		"not at all":                "",
		"as a module of its own":    "require github.com/runink/runink/sdk v0.0.0\nreplace github.com/runink/runink/sdk => /nowhere/sdk\n",
		"in the project's module":   "require github.com/runink/runink v0.7.0\n",
		"in a checkout":             "require github.com/runink/runink v0.0.0\nreplace github.com/runink/runink => /nowhere\n",
		"by a library's old go.mod": "require example.com/lib v0.0.0\nreplace example.com/lib => ./old\n",
		"by a library's go.mod":     "require (\n\texample.com/lib v0.0.0\n\tgithub.com/runink/runink v0.6.0 // indirect\n)\nreplace example.com/lib => ./lib\n",
	} {
		t.Run(name, func(t *testing.T) {
			steps := "package x\n\nimport (\n\t\"example.com/x/contracts\"\n\t\"github.com/runink/runink/sdk\"\n)\n\nfunc Keep(_ *sdk.Context, r contracts.Row) (contracts.Row, error) { return r, nil }\n"
			library := "package lib\n\nimport \"github.com/runink/runink/sdk\"\n\ntype Context = sdk.Context\n"
			if strings.Contains(lines, "example.com/lib") {
				steps = strings.NewReplacer("github.com/runink/runink/sdk", "example.com/lib", "sdk.", "lib.").Replace(steps)
			}
			dir := t.TempDir()
			for file, text := range map[string]string{
				"go.mod":           "module example.com/x\n\ngo 1.26\n\n" + lines,
				"x.go":             steps,
				"contracts/row.go": "package contracts\n\ntype Row struct{ N int }\n",
				"old/go.mod":       "module example.com/lib\n\ngo 1.26\n\nrequire github.com/runink/runink/sdk v0.0.0\n",
				"old/lib.go":       library,
				"lib/go.mod":       "module example.com/lib\n\ngo 1.26\n\nrequire github.com/runink/runink v0.6.0\n",
				"lib/lib.go":       library,
				"x.dsl": `Feature: X
  Scenario: X
    @source("file://in.jsonl") @contract("contracts.Row")
    Given rows
    @step("Keep")
    When each is kept
    @sink("file://out.jsonl")
    Then they are stored
    @dlq("file://rejected.jsonl")
`,
			} {
				file = filepath.Join(dir, file)
				if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			r, err := compile.Compile(t.Context(), filepath.Join(dir, "x.dsl"))
			if err != nil {
				t.Fatal(err)
			}
			if r.Diags.HasErrors() {
				t.Fatal(r.Diags.Render())
			}
			if err := Program(t.Context(), Options{Plan: r.Plans[0], Dir: r.Dir, Cache: t.TempDir(), Output: filepath.Join(dir, "program")}); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestNoModule(t *testing.T) {
	_, err := findModule("/")
	if errs.KindOf(err) != errs.Invalid || errs.HintOf(err) == "" {
		t.Errorf("findModule = %v, want Invalid with a hint", err)
	}
}
