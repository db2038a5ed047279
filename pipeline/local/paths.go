package local

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/template"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/pipeline/tabledir"
)

// Paths returns the paths of a local run's sources, sinks and dlqs, by block name. A source's path comes from
// inputs, or else from its URI. params must hold every parameter of the plan, as returned by engine.Resolve.
//
// It returns an Invalid error if an output would overwrite an input file or another output's file, even under a
// different name or through a link. The run would otherwise succeed but destroy its data. Paths has no side effects,
// so a caller may use it before building the pipeline.
func Paths(p *plan.Plan, dir string, params, inputs map[string]string) (map[string]string, error) {
	paths, _, err := findFiles(p, dir, params, inputs)
	return paths, err
}

// findFiles is like Paths, and also returns the files of each local source.
func findFiles(p *plan.Plan, dir string, params, inputs map[string]string) (paths map[string]string, matched map[string][]string, _ error) {
	paths, matched = map[string]string{}, map[string][]string{}
	var (
		read    []runSource
		written []runFile
	)
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Kind != plan.KindSource && !b.Kind.Output() {
			continue
		}
		if usesConnector(b, inputs) {
			uri, err := template.URI(b.URI, params)
			if err != nil {
				return nil, nil, errs.E(errs.Invalid, opRun, "%w", err).At(operator.BlockLocation(b, p))
			}
			paths[b.Name] = uri
			continue
		}
		if _, overridden := inputs[b.Name]; b.ManagedTable() != "" && !overridden {
			path, err := tablePath(b, tabledir.In(dir))
			if errors.Is(err, errs.NotFound) && p.MayLackTable(b, params) {
				path, err = absentTable, nil
			}
			if err != nil {
				return nil, nil, blockError(p, b, err)
			}
			paths[b.Name] = path
			continue
		}
		path, overridden, err := files.BlockPath(b, dir, params, inputs)
		if err != nil {
			return nil, nil, blockError(p, b, err)
		}
		paths[b.Name] = path
		if b.Kind != plan.KindSource {
			f := newRunFile(b, path)
			if f.err != nil {
				return nil, nil, errs.E(errs.Internal, opRun, "%w", f.err).At(operator.BlockLocation(b, p))
			}
			written = append(written, f)
			continue
		}
		names, err := files.MatchFiles(path)
		if b.IsStreaming() && errors.Is(err, errs.NotFound) {
			names = []string{path} // A streaming source's files may not exist yet.
		} else if err != nil {
			return nil, nil, blockError(p, b, err)
		}
		matched[b.Name] = names
		read = append(read, runSource{block: b, pattern: path, overridden: overridden, names: names})
	}
	if err := checkConflicts(p, read, written); err != nil {
		return nil, nil, err
	}
	return paths, matched, nil
}

const opRun = "run locally"

func checkConflicts(p *plan.Plan, read []runSource, written []runFile) error {
	if len(written) == 0 {
		return nil
	}
	for _, s := range read {
		for i, r := range parallel.Map(s.names, func(name string) runFile { return newRunFile(s.block, name) }) {
			if r.err != nil {
				return errs.E(errs.Internal, opRun, "%w", r.err).At(operator.BlockLocation(s.block, p))
			}
			for _, w := range written {
				if !w.conflictsWith(r) && (i > 0 || !s.wouldRead(w)) {
					continue
				}
				e := errs.E(errs.Invalid, opRun, "%s %s would overwrite %s, which source %s (%s) reads%s",
					w.block.Kind, w.block.Name, w.path, r.block.Name, operator.BlockLocation(r.block, p), w.alias(r)).At(operator.BlockLocation(w.block, p))
				if s.overridden {
					e = e.WithField("--input " + r.block.Name)
				}
				return e.WithHint("write to a different file, so that the input is still there for the next run")
			}
		}
	}
	for i, w := range written {
		for _, o := range written[:i] {
			if w.conflictsWith(o) {
				return errs.E(errs.Invalid, opRun, "%s %s (%s) and %s %s both write %s%s",
					o.block.Kind, o.block.Name, operator.BlockLocation(o.block, p), w.block.Kind, w.block.Name, w.path, w.alias(o)).
					At(operator.BlockLocation(w.block, p)).WithHint("change one of them to write a different file")
			}
		}
	}
	return nil
}

// blockError adds the name and the position of a source or output to an error.
func blockError(p *plan.Plan, b *plan.Block, err error) error {
	return &errs.Error{Kind: errs.KindOf(err), Op: string(b.Kind) + " " + b.Name, Place: operator.BlockLocation(b, p), Hint: errs.HintOf(err), Err: err}
}

// runSource is a source that reads local files.
type runSource struct {
	block      *plan.Block
	pattern    string // the source's path, which may contain wildcards
	overridden bool   // set by --input
	names      []string
}

// wouldRead reports whether the source would match the output f on the next run.
func (s runSource) wouldRead(f runFile) bool {
	if !plan.HasWildcard(s.pattern) && !files.IsDir(s.pattern) {
		return false
	}
	pattern, err := filepath.Abs(s.pattern)
	return err == nil && files.PathMatches(pattern, f.abs)
}

// runFile is a file that a run reads or writes, with everything needed to detect aliases.
type runFile struct {
	block *plan.Block
	path  string // as written in the pipeline or in --input
	abs   string
	info  os.FileInfo // nil if the file does not exist yet
	// resolved is abs, with symlinks resolved if the file does not exist. Otherwise info identifies the file.
	resolved string
	matches  func(file string) bool // reports whether a sink with many files may write a file; nil for other blocks
	err      error                  // why the path cannot be made absolute
}

func newRunFile(b *plan.Block, path string) runFile {
	abs, err := filepath.Abs(path)
	if err != nil {
		return runFile{err: err}
	}
	f := runFile{block: b, path: path, abs: abs, resolved: abs}
	if len(b.Files) > 0 {
		f.matches = files.PathMatcher(abs)
	}
	if f.info, err = os.Stat(abs); err != nil {
		// The error is reported later, when the file is opened. The file is still compared by name.
		f.resolved = files.ResolveLinks(abs)
		f.info, _ = os.Stat(f.resolved)
	}
	return f
}

// conflictsWith reports whether f and o are the same file.
func (f runFile) conflictsWith(o runFile) bool {
	if f.matches != nil && f.matches(o.abs) {
		return true
	}
	if f.info != nil && !f.info.Mode().IsRegular() && f.block.Kind != o.block.Kind {
		return false // a terminal or pipe can be both read and written
	}
	return f.resolved == o.resolved || f.info != nil && o.info != nil && os.SameFile(f.info, o.info)
}

// alias returns " as PATH" if o refers to the same file as f by a different path, and "" if the paths are equal.
func (f runFile) alias(o runFile) string {
	if filepath.Clean(f.path) == filepath.Clean(o.path) {
		return ""
	}
	return " as " + o.path
}
