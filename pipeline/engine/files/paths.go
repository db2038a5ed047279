package files

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/template"
)

// The paths that the URI "-" stands for: standard input for a source, and standard output for a sink.
const (
	StdinPath  = "/dev/stdin"
	StdoutPath = "/dev/stdout"
)

// FilePath returns the path of a file:// URI. A relative path is resolved against dir. Parameters must already be
// expanded.
func FilePath(uri, dir string) (string, error) {
	path, ok := strings.CutPrefix(uri, "file://")
	if !ok || path == "" {
		scheme, _, _ := strings.Cut(uri, ":")
		return "", errs.E(errs.Unimplemented, "open URI", "%q: unsupported scheme %q", uri, scheme).
			WithHint("this version reads and writes file:// URIs")
	}
	if strings.ContainsAny(path, "{}") {
		return "", errs.E(errs.Unimplemented, "open URI", "%q: partitioned paths are not supported here", uri).
			WithHint("specify a single file; write a parameter as ${name}")
	}
	if filepath.IsAbs(path) {
		return path, nil
	}
	return filepath.Join(dir, path), nil
}

// DatasetURI returns the URI by which a pipeline in dir would refer to a file. The URI is relative if the file is
// below dir.
func DatasetURI(dir, path string) string {
	if root, err := filepath.Abs(dir); err == nil {
		if rel, err := filepath.Rel(root, path); err == nil && filepath.IsLocal(rel) {
			path = rel
		}
	}
	return "file://" + strings.ToValidUTF8(filepath.ToSlash(path), "\ufffd")
}

// BlockPath returns the path of a block's file, and reports whether inputs overrides the path in the block's URI.
func BlockPath(b *plan.Block, dir string, params, inputs map[string]string) (path string, overridden bool, err error) {
	uri, err := template.URI(b.URI, params)
	switch {
	case err != nil:
	case uri == "-" && b.Kind == plan.KindSource:
		path = StdinPath
	case uri == "-":
		path = StdoutPath
	case len(b.Files) > 0:
		path, err = multiFilePattern(b, dir, params)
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

// RelativeTo returns path relative to dir, or unchanged if it is not below dir.
func RelativeTo(dir, path string) string {
	root, err := filepath.Abs(dir)
	if err != nil {
		return path
	}
	if rel, err := filepath.Rel(root, path); err == nil && filepath.IsLocal(rel) {
		return rel
	}
	return path
}

// MaxLinks is the maximum number of dangling symlinks that ResolveLinks follows. Linux has the same limit.
const MaxLinks = 40

// ResolveLinks resolves the symlinks in the existing prefix of an absolute path. A symlink may point to a file that
// does not exist yet.
func ResolveLinks(abs string) string {
	path := abs
	for range MaxLinks {
		next, dangling := resolveLinkStep(path)
		if !dangling {
			return next
		}
		path = next
	}
	return abs
}

// resolveLinkStep performs one step of ResolveLinks. If the path contains a dangling symlink, it replaces the
// symlink with its target and sets dangling. Otherwise it returns the fully resolved path.
func resolveLinkStep(path string) (next string, dangling bool) {
	suffix := ""
	for at := path; ; at = filepath.Dir(at) {
		if real, err := filepath.EvalSymlinks(at); err == nil {
			return filepath.Join(real, suffix), false
		}
		if target, err := os.Readlink(at); err == nil {
			if !filepath.IsAbs(target) {
				dir, _ := resolveLinkStep(filepath.Dir(at)) // exists, because it contains the link
				target = filepath.Join(dir, target)
			}
			return filepath.Join(target, suffix), true
		}
		if at == filepath.Dir(at) {
			return path, false
		}
		suffix = filepath.Join(filepath.Base(at), suffix)
	}
}
