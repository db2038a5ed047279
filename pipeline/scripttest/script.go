package scripttest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/runink/runink/internal/errs"
)

// Names of the sections that are not plain input files.
const (
	pipelineFile   = "pipeline.dsl"
	wantPrefix     = "want " // followed by an output's name, or by one of the next three values
	wantError      = "error"
	wantColumns    = "columns"
	wantSpill      = "spill"
	anyOrderSuffix = " in any order" // suffix of an output's name
)

// script is a parsed script file.
type script struct {
	dsl      string
	inputs   map[string][]byte
	expected map[string]string // keyed by output name, wantError or wantColumns
	anyOrder map[string]bool
	spills   bool
}

func parse(a *txtar.Archive) (*script, error) {
	s := &script{inputs: map[string][]byte{}, expected: map[string]string{}, anyOrder: map[string]bool{}}
	for _, f := range a.Files {
		name, isExpected := strings.CutPrefix(f.Name, wantPrefix)
		switch {
		case f.Name == pipelineFile:
			s.dsl = string(f.Data)
		case isExpected && name == wantSpill:
			s.spills = true
		case isExpected:
			name, unordered := strings.CutSuffix(name, anyOrderSuffix)
			s.expected[name], s.anyOrder[name] = string(f.Data), unordered
		default:
			name, data, err := input(f)
			if err != nil {
				return nil, fmt.Errorf("section %q: %w", f.Name, err)
			}
			s.inputs[name] = data
		}
	}
	if s.dsl == "" {
		return nil, errors.New("the script has no section " + pipelineFile)
	}
	return s, nil
}

// Check runs a script in every mode. If update is true, it first rewrites the script's expected sections with the
// results of the simplest mode.
// skip is called at the start of each mode's subtest, and may skip it.
func Check(t *testing.T, path string, update bool, skip func(*testing.T, Mode)) {
	t.Helper()
	a, err := txtar.ParseFile(path)
	if err != nil {
		t.Fatal(err)
	}
	s, err := parse(a)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	if update {
		s.expected, _ = s.run(t, Modes[0]) // any error is included in the results
		if err := os.WriteFile(path, s.format(a), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range Modes {
		t.Run(m.Name, func(t *testing.T) {
			skip(t, m)
			got, _ := s.run(t, m)
			for _, d := range s.differences(got, m) {
				t.Errorf("%s: %s", path, d)
			}
		})
	}
	t.Run("copies", func(t *testing.T) { s.checkParallel(t, path) })
	if s.spills {
		m := spillMode
		m.TempDir = filepath.Join(t.TempDir(), "missing")
		if _, err := s.run(t, m); errs.KindOf(err) != errs.Exhausted {
			t.Errorf("%s should spill and so fail without a temporary directory, got: %v", path, err)
		}
	}
}

// writeInputs creates a temporary directory that contains the script's inputs.
func (s *script) writeInputs(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for name, data := range s.inputs {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// run runs the script and returns the resulting sections and the run's error. The error is also included as a
// section.
func (s *script) run(t *testing.T, m Mode) (map[string]string, error) {
	t.Helper()
	dir := s.writeInputs(t)
	p, runErr := Run(t.Context(), dir, s.dsl, m)
	got, err := s.outputs(dir, p)
	if err != nil {
		t.Fatal(err)
	}
	if runErr != nil {
		got[wantError] = firstLine(runErr, dir)
		// The script may contain only the relevant part of the message.
		if part := strings.TrimSpace(s.expected[wantError]); part != "" && strings.Contains(got[wantError], part) {
			got[wantError] = s.expected[wantError]
		}
	} else if _, ok := s.expected[wantColumns]; ok {
		got[wantColumns] = columns(p)
	}
	return got, runErr
}

// differences describes each section that does not match the script.
func (s *script) differences(got map[string]string, m Mode) []string {
	var out []string
	all := maps.Clone(got)
	maps.Copy(all, s.expected)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		g, produced := got[name]
		w, expected := s.expected[name]
		if m.Tasks > 0 || name == wantError {
			g, w = withoutLines(g), withoutLines(w)
		}
		if m.Split {
			g, w = withoutOriginals(g), withoutOriginals(w)
		}
		switch {
		case !produced:
			out = append(out, fmt.Sprintf("the run produced no %s; want:\n%s", name, w))
		case !expected:
			out = append(out, fmt.Sprintf("the script has no section %q; got:\n%s", wantPrefix+name, g))
		case g != w:
			out = append(out, fmt.Sprintf("%s:\n%swant:\n%s", name, g, w))
		}
	}
	return out
}

// format returns the script with its expected sections replaced by s.expected.
func (s *script) format(a *txtar.Archive) []byte {
	a.Files = slices.DeleteFunc(a.Files, func(f txtar.File) bool {
		return strings.HasPrefix(f.Name, wantPrefix) && f.Name != wantPrefix+wantSpill
	})
	names := slices.SortedFunc(maps.Keys(s.expected), func(a, b string) int { // dead letters come last
		return cmp.Or(cmp.Compare(strings.Count(a, "rejected"), strings.Count(b, "rejected")), cmp.Compare(a, b))
	})
	for _, name := range names {
		f := txtar.File{Name: wantPrefix + name, Data: []byte(s.expected[name])}
		if s.anyOrder[name] {
			f.Name += anyOrderSuffix
		}
		a.Files = append(a.Files, f)
	}
	return txtar.Format(a)
}
