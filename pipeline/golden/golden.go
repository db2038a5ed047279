// Package golden implements the `runink test` cases that run an entire pipeline. It finds their directories,
// redirects a plan to their input files, and compares the run's output with their golden files.
//
// A case never writes to the pipeline's real sinks and never reads from a connector. The caller is responsible for
// running the plan.
package golden

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format/formats"
)

const op = "test"

// Entries in a case directory that are not inputs.
const (
	wantDir    = "want"
	paramsFile = "params.txt"
)

// Case is one test case, loaded from its directory.
type Case struct {
	Dir    string
	Params map[string]string
	Inputs map[string]string // input file paths, keyed by source block
}

// CasesDir returns the directory that holds the test cases for a .dsl file.
func CasesDir(dsl string) string {
	return filepath.Join(filepath.Dir(dsl), "testdata", strings.TrimSuffix(filepath.Base(dsl), filepath.Ext(dsl))+".golden")
}

// Find returns the cases for each plan of a .dsl file, sorted by name. If there are several plans, each plan's cases
// are in a subdirectory named after the plan.
//
// Errors: Invalid if a file or directory would not be used, so that a mistyped name cannot make a test pass.
func Find(dsl string, plans []*plan.Plan) ([][]Case, error) {
	cases := make([][]Case, len(plans))
	if len(plans) == 1 {
		var err error
		cases[0], err = casesIn(CasesDir(dsl), plans[0])
		return cases, err
	}
	var names []string
	for _, p := range plans {
		names = append(names, p.Name[strings.LastIndexByte(p.Name, '.')+1:]) // The directory stands for the project and the path.
	}
	dirs, err := entries(CasesDir(dsl))
	for _, dir := range dirs {
		i := slices.Index(names, filepath.Base(dir))
		if i < 0 {
			return nil, errs.E(errs.Invalid, op, "%s is not named after a scenario", dir).
				WithHint("put the case directories in one of these subdirectories: %s", strings.Join(names, ", "))
		}
		if cases[i], err = casesIn(dir, plans[i]); err != nil {
			break
		}
	}
	return cases, err
}

// entries returns the paths in a directory, except for hidden files and README.md. A missing directory counts as
// empty.
func entries(dir string) (paths []string, err error) {
	list, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("make each case a directory that contains its input files")
	}
	for _, e := range list {
		if !strings.HasPrefix(e.Name(), ".") && e.Name() != "README.md" {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, nil
}

func casesIn(root string, p *plan.Plan) (cases []Case, err error) {
	dirs, err := entries(root)
	for _, dir := range dirs {
		c, err := readCase(dir, p)
		if err != nil {
			return nil, err
		}
		cases = append(cases, c)
	}
	return cases, err
}

func readCase(dir string, p *plan.Plan) (Case, error) {
	c := Case{Dir: dir, Params: map[string]string{}, Inputs: map[string]string{}}
	var sources []string
	for _, b := range p.Blocks {
		if b.Kind == plan.KindSource {
			sources = append(sources, b.Name)
		}
	}
	files, err := entries(dir)
	if err != nil {
		return c, err
	}
	for _, file := range files {
		name := filepath.Base(file)
		source, _, _ := strings.Cut(name, ".")
		switch {
		case name == wantDir:
		case name == paramsFile:
			if err := c.readParams(file); err != nil {
				return c, err
			}
		case !slices.Contains(sources, source):
			return c, errs.E(errs.Invalid, op, "%s is not named after a source", file).
				WithHint("name each input file after its source, followed by an extension; the sources are %s", strings.Join(sources, ", "))
		case c.Inputs[source] != "":
			return c, errs.E(errs.Invalid, op, "source %s has two inputs, %s and %s", source, c.Inputs[source], file).WithHint("put each input in a separate case")
		default:
			c.Inputs[source] = file
		}
	}
	for _, name := range sources {
		if b := p.Find(name); c.Inputs[name] == "" && (b.Connector != nil || b.ManagedTable() != "" || b.URI == "-") {
			return c, errs.E(errs.Invalid, op, "%s has no input for source %s, and tests do not read %q", dir, name, b.URI).
				WithHint("add a file such as %s.jsonl; `runink synth` can generate its rows", name)
		}
	}
	return c, nil
}

func (c *Case) readParams(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err)
	}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			return errs.E(errs.Invalid, op, "%s:%d: missing =", file, i+1).WithHint("write one name=value on each line")
		}
		c.Params[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return nil
}

// Plan returns a copy of p that writes its outputs as text files in the directory out and makes no outside
// connections. Each source uses the format of its input file in the case.
func (c *Case) Plan(p *plan.Plan, out string) *plan.Plan {
	q := *p
	q.Blocks = slices.Clone(p.Blocks)
	for i := range q.Blocks {
		b := &q.Blocks[i]
		b.Egress, b.Audiences = nil, nil
		if input, ok := c.Inputs[b.Name]; ok {
			adaptSource(b, input)
		}
		if !b.Kind.Output() {
			continue
		}
		delimiter := b.FileOptions().Delimiter
		b.ReadOptions = nil
		if b.Format != "csv" {
			b.Format = "jsonl"
		} else if delimiter != "" {
			b.ReadOptions = &plan.ReadOptions{Delimiter: delimiter}
		}
		b.URI, b.Connector, b.Files = "file://"+filepath.Join(out, outputFileName(b)), nil, nil
	}
	// The copy has no connectors, so the slices that publish and list for connectors are not needed. Those slices
	// come last and have their own regions, so they can simply be removed.
	q.Slices = slicesx.Without(p.Slices, func(s plan.Slice) bool { return s.IsAuxiliary() })
	q.Regions = slicesx.Filter(p.Regions, func(r plan.Region) bool {
		return slices.ContainsFunc(q.Slices, func(s plan.Slice) bool { return s.Region == r.ID })
	})
	return &q
}

// adaptSource sets a source's format from the name of its input file. The source's own read options still apply if
// the input has the same extension or format as the original file.
func adaptSource(b *plan.Block, input string) {
	readOptions := b.FileOptions()
	if f := formats.OfSource(input); f != nil && f != formats.OfSource(b.URI) {
		sourceFormat := ""
		if f.Converted {
			sourceFormat = f.Name
		}
		if base := cmp.Or(f.Base, f.Name); base != b.Format || sourceFormat != readOptions.SourceFormat {
			b.Format, readOptions = base, plan.ReadOptions{SourceFormat: sourceFormat}
		}
	}
	readOptions.Compression, readOptions.Unpack = "", readOptions.Unpack || formats.IsPacked(input) // compression is detected from the first bytes
	b.ReadOptions = &readOptions
	if b.ManagedTable() != "" { // A table can only consist of Parquet files.
		b.URI, b.TableVersion = "file://"+filepath.Base(input), 0
	}
}

// outputFileName returns the file name for an output block of a plan that Plan returned.
func outputFileName(b *plan.Block) string { return b.Name + "." + b.Format }
