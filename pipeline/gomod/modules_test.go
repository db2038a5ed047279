package gomod

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"go/version"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sort"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
)

var update = flag.Bool("update", false, "write the generated files")

// embedded lists the packages that a generated program may import. Their dependencies are embedded too.
var embedded = []string{"./pipeline/edge/...", "./pipeline/engine/...", "./pipeline/expr/...", "./pipeline/format/...", "./pipeline/llm", "./pipeline/llm/chat", "./pipeline/local", "./pipeline/runtime/..."}

// TestModules checks that pipeline/go.mod.txt and go.sum.txt match the requirements of the embedded packages, and
// that the embedded file systems contain every package that those packages import.
func TestModules(t *testing.T) {
	root := filepath.Join("..", "..")
	cmd := exec.Command("go", append([]string{"list", "-deps", "-json=ImportPath,Standard,Module"}, embedded...)...)
	cmd.Dir = root
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	files, err := Sources()
	if err != nil {
		t.Fatal(err)
	}
	versions := map[string]string{}
	var unpruned []string
	dec := json.NewDecoder(bytes.NewReader(out))
	for {
		var p struct {
			ImportPath string
			Standard   bool
			Module     struct{ Path, Version, GoVersion string }
		}
		if err := dec.Decode(&p); err == io.EOF {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		if p.Standard {
			continue
		}
		if p.Module.Path != Engine {
			versions[p.Module.Path] = p.Module.Version
			if version.Compare("go"+p.Module.GoVersion, "go1.17") < 0 {
				unpruned = append(unpruned, p.Module.Path+"@"+p.Module.Version)
			}
			continue
		}
		rel, isSDK := strings.CutPrefix(p.ImportPath, SDK)
		if isSDK {
			rel = SDKDir + rel
		} else {
			rel = EngineDir + strings.TrimPrefix(p.ImportPath, Engine)
		}
		found := false
		for n := range files {
			found = found || filepath.Dir(n) == rel
		}
		if !found {
			t.Errorf("%s is imported by generated programs but is not embedded: add it to %s/source.go", p.ImportPath, strings.SplitN(rel, "/", 3)[1])
		}
	}
	mod, sum := moduleFiles(t, root, versions, requirementsOf(t, root, unpruned))
	for name, want := range map[string]string{"go.mod.txt": mod, "go.sum.txt": sum} {
		path := filepath.Join(root, "pipeline", name)
		if *update {
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("pipeline/%s does not match the requirements of the embedded packages (%v); run go test ./pipeline/gomod -run TestModules -update", name, err)
		}
	}
}

// requirementsOf returns the direct and indirect requirements of modules, all as PATH@VERSION. For a module from before Go
// 1.17, the go command reads all their go.mod files, and needs the network unless go.sum has their checksums.
func requirementsOf(t *testing.T, root string, modules []string) map[string]bool {
	cmd := exec.Command("go", "mod", "graph")
	cmd.Dir = root
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	requires := map[string][]string{}
	for line := range strings.Lines(string(out)) {
		from, to, _ := strings.Cut(strings.TrimSpace(line), " ")
		requires[from] = append(requires[from], to)
	}
	found := map[string]bool{}
	for i := 0; i < len(modules); i++ {
		if !found[modules[i]] {
			found[modules[i]] = true
			modules = append(modules, requires[modules[i]]...)
		}
	}
	return found
}

func moduleFiles(t *testing.T, root string, versions map[string]string, required map[string]bool) (mod, sum string) {
	data, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	f, err := modfile.Parse("go.mod", data, nil)
	if err != nil {
		t.Fatal(err)
	}
	names := make([]string, 0, len(versions))
	for n := range versions {
		names = append(names, n)
	}
	sort.Strings(names)
	var b strings.Builder
	fmt.Fprintf(&b, "module %s\n\ngo %s\n\nrequire (\n\t%s v0.0.0\n", Engine, f.Go.Version, SDK)
	for _, n := range names {
		fmt.Fprintf(&b, "\t%s %s\n", n, versions[n])
	}
	b.WriteString(")\n")
	all, err := os.ReadFile(filepath.Join(root, "go.sum"))
	if err != nil {
		t.Fatal(err)
	}
	var s strings.Builder
	for line := range strings.Lines(string(all)) {
		w := strings.Fields(line)
		if len(w) != 3 {
			continue
		}
		v, isModFile := strings.CutSuffix(w[1], "/go.mod")
		if versions[w[0]] == v || isModFile && required[w[0]+"@"+v] {
			s.WriteString(line)
		}
	}
	return b.String(), s.String()
}
