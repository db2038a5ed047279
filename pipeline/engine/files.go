package engine

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// The files of the URI "-": standard input as source, standard output as sink.
const (
	StdinPath  = "/dev/stdin"
	StdoutPath = "/dev/stdout"
)

// FilePath returns the path of a file:// URI, relative ones under dir. Parameters must
// have been expanded.
func FilePath(uri, dir string) (string, error) {
	path, ok := strings.CutPrefix(uri, "file://")
	if !ok || path == "" {
		scheme, _, _ := strings.Cut(uri, ":")
		return "", errs.E(errs.Unimplemented, "open URI", "%q: scheme %q", uri, scheme).
			WithHint("this version reads and writes file:// URIs")
	}
	if strings.ContainsAny(path, "{}") {
		return "", errs.E(errs.Unimplemented, "open URI", "%q: partitioned paths", uri).
			WithHint("name one file; a parameter is written ${name}")
	}
	if filepath.IsAbs(path) {
		return path, nil
	}
	return filepath.Join(dir, path), nil
}

// DatasetURI names a file as a pipeline in dir would: relative where it is below.
func DatasetURI(dir, path string) string {
	if root, err := filepath.Abs(dir); err == nil {
		if rel, err := filepath.Rel(root, path); err == nil && filepath.IsLocal(rel) {
			path = rel
		}
	}
	return "file://" + strings.ToValidUTF8(filepath.ToSlash(path), "\ufffd")
}

// LocalFiles names the files of a local run by block: those of sources as inputs gives them
// or their URIs do, those of sinks and dlqs. text holds every parameter of the plan (Resolve).
//
// An output that would replace what a source reads, or what another output writes, is
// Invalid, whatever names and links lead there: the run would end well and its data be gone.
// LocalFiles changes nothing, so a caller may ask before it builds what runs.
func LocalFiles(p *plan.Plan, dir string, text, inputs map[string]string) (map[string]string, error) {
	const op = "run locally"
	paths := map[string]string{}
	var read, written []localFile
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Kind != plan.KindSource && !b.Kind.Output() {
			continue
		}
		if served(b, inputs) {
			uri, err := expand(b.URI, text)
			if err != nil {
				return nil, errs.E(errs.Invalid, op, "%w", err).At(place(b, p))
			}
			paths[b.Name] = uri
			continue
		}
		path, given, err := blockPath(b, dir, text, inputs)
		if err != nil {
			return nil, &errs.Error{Kind: errs.KindOf(err), Op: string(b.Kind) + " " + b.Name, Place: place(b, p), Hint: errs.HintOf(err), Err: err}
		}
		paths[b.Name] = path
		names := []string{path}
		if b.Kind == plan.KindSource {
			if names, err = MatchFiles(path); b.Endless() && errors.Is(err, errs.NotFound) {
				names = []string{path} // Its files are yet to come.
			} else if err != nil {
				return nil, &errs.Error{Kind: errs.KindOf(err), Op: "source " + b.Name, Place: place(b, p), Hint: errs.HintOf(err), Err: err}
			}
		}
		for _, name := range names {
			f, err := identify(b, name)
			if err != nil {
				return nil, errs.E(errs.Internal, op, "%w", err).At(place(b, p))
			}
			f.given = given
			if b.Kind != plan.KindSource {
				written = append(written, f)
				continue
			}
			f.named = path
			read = append(read, f)
		}
	}
	for i, w := range written {
		for _, r := range read {
			if !w.same(r) {
				continue
			}
			e := errs.E(errs.Invalid, op, "%s %s would overwrite %s, which source %s (%s) reads%s",
				w.block.Kind, w.block.Name, w.path, r.block.Name, place(r.block, p), w.alias(r)).At(place(w.block, p))
			if r.given {
				e = e.WithField("--input " + r.block.Name)
			}
			return nil, e.WithHint("write another file: what a run reads must stay for the next one")
		}
		for _, o := range written[:i] {
			if w.same(o) {
				return nil, errs.E(errs.Invalid, op, "%s %s (%s) and %s %s both write %s%s",
					o.block.Kind, o.block.Name, place(o.block, p), w.block.Kind, w.block.Name, w.path, w.alias(o)).
					At(place(w.block, p)).WithHint("give one of them another file")
			}
		}
	}
	return paths, nil
}

// blockPath returns the file of a block, and whether it is another than its URI's.
func blockPath(b *plan.Block, dir string, text, inputs map[string]string) (path string, given bool, err error) {
	uri, err := expand(b.URI, text)
	switch {
	case err != nil:
	case uri == "-" && b.Kind == plan.KindSource:
		path = StdinPath
	case uri == "-":
		path = StdoutPath
	case len(b.Files) > 0:
		path, err = manyPath(b, dir, text)
	default:
		path, err = FilePath(uri, dir)
	}
	if file, ok := inputs[b.Name]; ok && b.Kind == plan.KindSource {
		if file == "-" {
			file = StdinPath
		}
		return file, err != nil || filepath.Clean(file) != path, nil
	}
	return path, false, err
}

// localFile is a file of a run, by all that tells it from others.
type localFile struct {
	block   *plan.Block
	path    string // as the pipeline or --input has it
	given   bool   // by --input
	named   string // what names it, which can have wildcards
	abs     string
	settled string      // absolute, without links
	info    os.FileInfo // nil where it is not there yet
}

func identify(b *plan.Block, path string) (localFile, error) {
	f := localFile{block: b, path: path}
	abs, err := filepath.Abs(path)
	if err != nil {
		return f, err
	}
	f.abs, f.settled = abs, settle(abs)
	// What cannot be looked at is told when it is opened; by name it is judged all the same.
	if info, err := os.Stat(abs); err == nil {
		f.info = info
	}
	return f, nil
}

// maxLinks is how many links settle follows that lead to nothing yet. Linux follows as many.
const maxLinks = 40

// settle resolves the links of an absolute path as far as it exists. A link can lead to a file that
// does not exist yet.
func settle(abs string) string {
	path := abs
	for range maxLinks {
		next, link := resolve(path)
		if !link {
			return next
		}
		path = next
	}
	return abs
}

// resolve is one step of settle: it returns the path without links, or, where a link leads to
// nothing, the path behind that link and true.
func resolve(path string) (next string, link bool) {
	rest := ""
	for at := path; ; at = filepath.Dir(at) {
		if real, err := filepath.EvalSymlinks(at); err == nil {
			return filepath.Join(real, rest), false
		}
		if to, err := os.Readlink(at); err == nil {
			if !filepath.IsAbs(to) {
				dir, _ := resolve(filepath.Dir(at)) // exists, because the link is in it
				to = filepath.Join(dir, to)
			}
			return filepath.Join(to, rest), true
		}
		if at == filepath.Dir(at) {
			return path, false
		}
		rest = filepath.Join(filepath.Base(at), rest)
	}
}

// same also finds that an output would be one of the files of a source at the next run.
func (f localFile) same(o localFile) bool {
	if len(f.block.Files) > 0 && Takes(f.abs, o.abs) {
		return true
	}
	if plan.HasWildcard(o.named) || IsFolder(o.named) {
		if p, err := filepath.Abs(o.named); err == nil && Takes(p, f.abs) {
			return true
		}
	}
	if f.info != nil && !f.info.Mode().IsRegular() && f.block.Kind != o.block.Kind {
		return false // a terminal or pipe is read and written
	}
	return f.settled == o.settled || f.info != nil && o.info != nil && os.SameFile(f.info, o.info)
}

// alias says by which other name o has the same file.
func (f localFile) alias(o localFile) string {
	if filepath.Clean(f.path) == filepath.Clean(o.path) {
		return ""
	}
	return " as " + o.path
}
