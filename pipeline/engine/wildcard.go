package engine

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// A source can read many files by a path with wildcards: * ? and [ ] match within one part of
// the path, as in a shell, and ** stands for any number of folders. A part that exists as it is
// written is taken as it is, because a name can hold these signs. A folder stands for all files below it.

const anyFolders = "**"

// MatchFiles returns the files that a path names, in the order of their names, those of a folder
// before those of the folders in it. Where it is no folder and has no wildcards, that is the path itself,
// whether there is such a file or not.
func MatchFiles(path string) ([]string, error) {
	const op = "open source"
	parts := patternOf(path)
	if parts == nil {
		return []string{path}, nil
	}
	found := []string{""}
	if filepath.IsAbs(path) {
		found[0] = string(filepath.Separator)
	}
	for _, part := range parts {
		var next []string
		for _, dir := range found {
			names, err := matchNames(dir, part)
			if errors.Is(err, filepath.ErrBadPattern) {
				return nil, errs.E(errs.Invalid, op, "%s: %w", path, err).WithHint("write [[] for a bracket in a name")
			} else if err != nil {
				return nil, fileError(op, err)
			}
			next = append(next, names...)
		}
		found = next
	}
	if len(found) == 1 && found[0] == filepath.Clean(path) {
		return []string{path}, nil
	}
	found = slices.DeleteFunc(found, func(f string) bool {
		if _, err := os.Lstat(f); err != nil {
			return true // a folder has the name and lacks what the path says of its files
		}
		return IsFolder(f)
	})
	switch {
	case len(found) > 0:
	case IsFolder(path):
		if err := refuseTables([]string{filepath.Join(path, "*")}); err != nil {
			return nil, err
		}
		return nil, errs.E(errs.NotFound, op, "the folder %s has no file to read", path).WithHint("names that begin with . or _ are passed over")
	default:
		return nil, errs.E(errs.NotFound, op, "no file has a name like %s", path).WithHint("* stands for any letters, but for no slash; ** stands for any folders")
	}
	slices.SortFunc(found, func(a, b string) int {
		return cmp.Or(slices.Compare(partsOf(filepath.Dir(a)), partsOf(filepath.Dir(b))), cmp.Compare(a, b))
	})
	found = slices.Compact(found) // two ** can lead to one file
	if err := refuseTables(found); err != nil {
		return nil, err
	}
	return found, nil
}

// IsFolder reports whether a path leads to a folder.
func IsFolder(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func partsOf(path string) []string {
	return strings.FieldsFunc(filepath.Clean(path), func(r rune) bool { return r == filepath.Separator })
}

// patternOf returns the parts of a path that may name several files, nil for another. The last part is never **.
func patternOf(path string) []string {
	if IsFolder(path) {
		return append(partsOf(path), anyFolders, "*")
	}
	if _, err := os.Lstat(path); err == nil || !plan.HasWildcard(path) {
		return nil
	}
	var parts []string
	for _, part := range partsOf(path) {
		if part != anyFolders && strings.HasPrefix(part, anyFolders) { // **.csv
			parts, part = append(parts, anyFolders), part[1:]
		}
		parts = append(parts, part)
	}
	if parts[len(parts)-1] == anyFolders {
		parts = append(parts, "*")
	}
	return slices.CompactFunc(parts, func(a, b string) bool { return a == anyFolders && b == anyFolders })
}

// refuseTables refuses files that belong to a table with a log, as connectors do.
func refuseTables(files []string) error {
	const op = "open source"
	here, err := os.Getwd()
	if err != nil {
		return fileError(op, err)
	}
	paths := make([]string, len(files))
	for i, f := range files {
		if !filepath.IsAbs(f) { // the log may be above the working folder
			f = filepath.Join(here, f)
		}
		paths[i] = filepath.ToSlash(f)
	}
	err = connector.RefuseTables(paths, func(folder string) (bool, error) {
		entries, err := os.ReadDir(filepath.FromSlash(folder))
		if errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
			return false, nil
		}
		return slices.ContainsFunc(entries, func(e os.DirEntry) bool { return connector.InTableLog(folder + "/" + e.Name()) }), err
	})
	if table, ok := errors.AsType[*connector.Error](err); ok {
		return errs.E(errs.Invalid, op, "%w", table.Err).WithHint("%s", table.Hint)
	} else if err != nil {
		return fileError(op, err)
	}
	return nil
}

// matchNames returns what a folder has for one part of a path.
func matchNames(dir, part string) ([]string, error) {
	if part == anyFolders {
		return foldersFrom(cmp.Or(dir, "."), nil)
	}
	name := filepath.Join(dir, part)
	if !plan.HasWildcard(part) {
		return []string{name}, nil
	}
	if _, err := os.Lstat(name); err == nil {
		return []string{name}, nil
	}
	if _, err := filepath.Match(part, ""); err != nil {
		return nil, err
	}
	if dir == "" {
		dir = "."
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var out []string
	for _, e := range entries {
		if takes(part, e.Name()) {
			out = append(out, filepath.Join(dir, e.Name()))
		}
	}
	return out, nil
}

// foldersFrom returns a folder and all below it that are not hidden. It follows links, except those to
// a folder above, which have no end.
func foldersFrom(dir string, above []os.FileInfo) ([]string, error) {
	info, err := os.Stat(dir)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if !info.IsDir() || slices.ContainsFunc(above, func(o os.FileInfo) bool { return os.SameFile(o, info) }) {
		return nil, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	out := []string{dir}
	for _, e := range entries {
		if e.Type().IsRegular() || !takes("*", e.Name()) {
			continue
		}
		below, err := foldersFrom(filepath.Join(dir, e.Name()), append(above, info))
		if err != nil {
			return nil, err
		}
		out = append(out, below...)
	}
	return out, nil
}

func takes(part, name string) bool {
	ok, err := filepath.Match(part, name)
	return err == nil && ok && !connector.Hidden(part, name)
}

// Takes reports whether a source's path names a file, whether that exists or not. Both paths are
// absolute, or relative to the same folder.
func Takes(pattern, file string) bool {
	parts := patternOf(pattern)
	if parts == nil {
		return filepath.Clean(pattern) == filepath.Clean(file)
	}
	return takesAll(parts, partsOf(file))
}

func takesAll(parts, names []string) bool {
	switch {
	case len(parts) == 0 || len(names) == 0:
		return len(parts) == len(names)
	case parts[0] == anyFolders:
		return takesAll(parts[1:], names) || takes("*", names[0]) && takesAll(parts, names[1:])
	}
	return (parts[0] == names[0] || takes(parts[0], names[0])) && takesAll(parts[1:], names[1:])
}
