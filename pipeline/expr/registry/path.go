package registry

import (
	"strings"

	"github.com/runink/runink/internal/types"
)

func addPaths(t table) {
	t.add("parse_path", ofPath(types.List(types.Text), func(path, separators string) types.Value { return splitPath(path, separators) })...)
	t.add("parse_dirname", ofPath(types.Text, func(path, separators string) types.Value {
		return directory(path, strings.IndexAny(path, separators))
	})...)
	t.add("parse_dirpath", ofPath(types.Text, func(path, separators string) types.Value {
		end := strings.LastIndexAny(path, separators)
		if end == 0 && len(path) > 1 { // DuckDB gives the root only for the root itself.
			return ""
		}
		return directory(path, end)
	})...)
	t.add("parse_filename", takes(types.Text, types.Boolean, types.Text).returns(types.Text, func(a *Args) (types.Value, error) {
		name := a.text(0)[strings.LastIndexAny(a.text(0), pathSeparators(a.Values[2]))+1:]
		if a.Values[1].(bool) {
			return withoutExtension(name), nil
		}
		return name, nil
	}))
}

// withoutExtension removes the last dot of a file name and the text after it.
func withoutExtension(name string) string {
	stem, _, _ := strings.CutLast(name, ".")
	return stem
}

// ofPath returns the overloads with and without the name of the separators.
func ofPath(result types.Type, f func(path, separators string) types.Value) []Overload {
	apply := func(a *Args) (types.Value, error) {
		return f(a.text(0), pathSeparators(elementAt(a.Values, 2))), nil
	}
	return []Overload{takes(types.Text).returns(result, apply), takes(types.Text, types.Text).returns(result, apply)}
}

func pathSeparators(name types.Value) string {
	switch name {
	case "system", "forward_slash":
		return "/"
	case "backslash":
		return `\`
	}
	return `/\`
}

// directory returns the part of a path before a separator, or the root.
func directory(path string, separator int) string {
	if separator < 0 {
		return ""
	}
	return path[:max(separator, 1)]
}

func splitPath(path, separators string) (parts []types.Value) {
	if strings.IndexAny(path, separators) == 0 {
		parts = append(parts, path[:1])
	}
	for part := range strings.FieldsFuncSeq(path, func(r rune) bool { return strings.ContainsRune(separators, r) }) {
		parts = append(parts, part)
	}
	return parts
}
