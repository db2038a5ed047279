package engine

import (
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
// the path, as in a shell. A part that exists as it is written is taken as it is, because a name
// can hold these signs.

// MatchFiles returns the files that a path names, in the order of their names. Without wildcards
// that is the path itself, whether there is such a file or not.
func MatchFiles(path string) ([]string, error) {
	const op = "open source"
	if !plan.HasWildcard(path) {
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			if err := refuseTables([]string{filepath.Join(path, "*")}); err != nil {
				return nil, err
			}
		}
		return []string{path}, nil
	}
	if _, err := os.Lstat(path); err == nil {
		return []string{path}, nil
	}
	found := []string{""}
	if filepath.IsAbs(path) {
		found[0] = string(filepath.Separator)
	}
	for part := range strings.SplitSeq(filepath.Clean(path), string(filepath.Separator)) {
		if part == "" {
			continue
		}
		var next []string
		for _, dir := range found {
			names, err := matchNames(dir, part)
			if err != nil {
				return nil, errs.E(errs.Invalid, op, "%s: %w", path, err).WithHint("write [[] for a bracket in a name")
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
		info, err := os.Stat(f)
		return err == nil && info.IsDir()
	})
	if len(found) == 0 {
		return nil, errs.E(errs.NotFound, op, "no file has a name like %s", path).WithHint("* stands for any letters, but for no slash")
	}
	if err := refuseTables(found); err != nil {
		return nil, err
	}
	return found, nil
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

func takes(part, name string) bool {
	ok, err := filepath.Match(part, name)
	return err == nil && ok && !connector.Hidden(part, name)
}

// Takes reports whether a source's path names a file, whether that exists or not. Both paths are
// absolute, or relative to the same folder.
func Takes(pattern, file string) bool {
	if _, err := os.Lstat(pattern); err == nil || !plan.HasWildcard(pattern) {
		return filepath.Clean(pattern) == filepath.Clean(file)
	}
	a := strings.Split(filepath.Clean(pattern), string(filepath.Separator))
	b := strings.Split(filepath.Clean(file), string(filepath.Separator))
	return len(a) == len(b) && slices.EqualFunc(a, b, func(part, name string) bool {
		return part == name || part != "" && name != "" && takes(part, name)
	})
}
