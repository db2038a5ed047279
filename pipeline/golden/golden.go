// Package golden holds the cases of `runink test` that run a whole pipeline: it finds their folders, points a plan at
// their input files, and compares what a run wrote with their golden files.
//
// A case never writes to a sink of the pipeline, and never reads from a connector. Running the plan is the caller's part.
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
	"github.com/runink/runink/pipeline/format/formats"
)

const op = "test"

// The names in the folder of a case that are no inputs.
const (
	wantFolder = "want"
	paramsFile = "params.txt"
)

// Case is the folder of one case.
type Case struct {
	Dir    string
	Params map[string]string
	Inputs map[string]string // files by source block
}

// Folder returns where the cases of a .dsl are.
func Folder(dsl string) string {
	return filepath.Join(filepath.Dir(dsl), "testdata", strings.TrimSuffix(filepath.Base(dsl), filepath.Ext(dsl))+".golden")
}

// Find returns the cases of each plan of a .dsl, by their names. If it has several plans, each has a folder of its
// name for its cases.
//
// Errors: Invalid for a file or folder that nothing would read, because a mistyped name must not pass.
func Find(dsl string, plans []*plan.Plan) ([][]Case, error) {
	cases := make([][]Case, len(plans))
	if len(plans) == 1 {
		var err error
		cases[0], err = casesIn(Folder(dsl), plans[0])
		return cases, err
	}
	var names []string
	for _, p := range plans {
		names = append(names, p.Name)
	}
	dirs, err := entries(Folder(dsl))
	for _, dir := range dirs {
		i := slices.Index(names, filepath.Base(dir))
		if i < 0 {
			return nil, errs.E(errs.Invalid, op, "%s is not named after a scenario", dir).
				WithHint("put the folders of the cases into one of these: %s", strings.Join(names, ", "))
		}
		if cases[i], err = casesIn(dir, plans[i]); err != nil {
			break
		}
	}
	return cases, err
}

// entries returns the paths in a folder, without hidden files and READMEs. A folder that does not exist has none.
func entries(dir string) (paths []string, err error) {
	list, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("each case is a folder with its input files")
	}
	for _, e := range list {
		if !strings.HasPrefix(e.Name(), ".") && e.Name() != "README.md" {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, nil
}

func casesIn(folder string, p *plan.Plan) (cases []Case, err error) {
	dirs, err := entries(folder)
	for _, dir := range dirs {
		c, err := read(dir, p)
		if err != nil {
			return nil, err
		}
		cases = append(cases, c)
	}
	return cases, err
}

func read(dir string, p *plan.Plan) (Case, error) {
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
		case name == wantFolder:
		case name == paramsFile:
			if err := c.readParams(file); err != nil {
				return c, err
			}
		case !slices.Contains(sources, source):
			return c, errs.E(errs.Invalid, op, "%s is not named after a source", file).
				WithHint("an input has the name of its source and a suffix; the sources are %s", strings.Join(sources, ", "))
		case c.Inputs[source] != "":
			return c, errs.E(errs.Invalid, op, "source %s has two inputs, %s and %s", source, c.Inputs[source], file).WithHint("give each a case of its own")
		default:
			c.Inputs[source] = file
		}
	}
	for _, name := range sources {
		if b := p.Find(name); c.Inputs[name] == "" && (b.Outside != nil || b.URI == "-") {
			return c, errs.E(errs.Invalid, op, "%s has no input for source %s, and a test does not read %q", dir, name, b.URI).
				WithHint("add a file such as %s.jsonl; `runink synth` makes rows for it", name)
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
			return errs.E(errs.Invalid, op, "%s:%d: the line has no =", file, i+1).WithHint("write one name=value on each line")
		}
		c.Params[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return nil
}

// Plan returns a copy of p whose outputs are text files in the folder out, and whose steps connect to nothing. A source
// takes the format of its input in the case.
func (c *Case) Plan(p *plan.Plan, out string) *plan.Plan {
	q := *p
	q.Blocks = slices.Clone(p.Blocks)
	for i := range q.Blocks {
		b := &q.Blocks[i]
		b.Egress, b.Audiences = nil, nil
		if input, ok := c.Inputs[b.Name]; ok {
			readAs(b, input)
		}
		if !b.Kind.Output() {
			continue
		}
		if delimiter := b.How().Delimiter; b.Format != "csv" {
			b.Format, b.Reading = "jsonl", nil
		} else if b.Reading = nil; delimiter != "" {
			b.Reading = &plan.Reading{Delimiter: delimiter}
		}
		b.URI, b.Outside, b.Files = "file://"+filepath.Join(out, fileOf(b)), nil, nil
	}
	// The slices that publish for a connector are gone with it. They and those that list are the last, in regions of their own.
	q.Slices = slices.DeleteFunc(slices.Clone(p.Slices), func(s plan.Slice) bool { return s.Apart() })
	q.Regions = slices.DeleteFunc(slices.Clone(p.Regions), func(r plan.Region) bool {
		return !slices.ContainsFunc(q.Slices, func(s plan.Slice) bool { return s.Region == r.ID })
	})
	return &q
}

// readAs makes a source read an input by its name. What the source says about its own file holds for an input of the
// same suffix or format.
func readAs(b *plan.Block, input string) {
	how := b.How()
	if f := formats.OfSource(input); f != nil && f != formats.OfSource(b.URI) {
		form := ""
		if f.Converted {
			form = f.Name
		}
		if base := cmp.Or(f.Base, f.Name); base != b.Format || form != how.Form {
			b.Format, how = base, plan.Reading{Form: form}
		}
	}
	how.Compression, how.Unpack = "", how.Unpack || formats.IsPacked(input) // its first bytes tell
	b.Reading = &how
}

// fileOf names the file of an output of a plan that Plan made.
func fileOf(b *plan.Block) string { return b.Name + "." + b.Format }
