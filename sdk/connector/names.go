package connector

import (
	"path"
	"slices"
	"strings"
)

// Names is what a source reads of a system with names such as sales/2024/may.csv: one of them, all below a folder, if it is
// empty or ends with a slash, or those that match a pattern. In a pattern * stands for any letters, ? for one and [ab] for
// one of these, none of them for a slash. ** stands for any number of folders, and **.csv for **/*.csv.
type Names string

// Folder reports whether everything below a folder is meant.
func (n Names) Folder() bool { return n == "" || strings.HasSuffix(string(n), "/") }

// Pattern reports whether it may stand for several names. One that exists as it is written is read by that name.
func (n Names) Pattern() bool { return !n.Folder() && strings.ContainsAny(string(n), "*?[") }

// Check refuses what is no pattern.
func (n Names) Check() error {
	if !strings.ContainsAny(string(n), "*?[") {
		return nil
	}
	if _, err := path.Match(string(n), ""); err != nil {
		return InvalidField("uri", "close the bracket", "%q is not a pattern", string(n))
	}
	return nil
}

// Start is what all names begin with.
func (n Names) Start() string {
	if n.Pattern() {
		return string(n[:strings.IndexAny(string(n), "*?[")])
	}
	return string(n)
}

// Has reports whether a name is one that the source reads. Below a folder it leaves out what is no data by the rules of
// Hive and Spark, which write _SUCCESS and _temporary beside it.
func (n Names) Has(name string) bool {
	if n.Folder() {
		below, ok := strings.CutPrefix(name, string(n))
		return ok && !slices.ContainsFunc(strings.Split(below, "/"), aside)
	}
	if !n.Pattern() {
		return name == string(n)
	}
	return matches(strings.Split(name, "/"), n.parts(), false)
}

// Below reports whether a folder, named without a slash at its end, may hold names that the source reads.
func (n Names) Below(folder string) bool {
	if n.Folder() {
		return strings.HasPrefix(string(n), folder+"/") || n.Has(folder)
	}
	return matches(strings.Split(folder, "/"), n.parts(), true)
}

const anyFolders = "**"

// parts splits a pattern at its slashes. The last part is never **.
func (n Names) parts() (parts []string) {
	for part := range strings.SplitSeq(string(n), "/") {
		if part != anyFolders && strings.HasPrefix(part, anyFolders) {
			parts, part = append(parts, anyFolders), part[1:]
		}
		parts = append(parts, part)
	}
	if parts[len(parts)-1] == anyFolders {
		parts = append(parts, "*")
	}
	return slices.CompactFunc(parts, func(a, b string) bool { return a == anyFolders && b == anyFolders })
}

// matches compares the parts of a path with those of a pattern, or those of a folder with its beginning.
func matches(names, patterns []string, folder bool) bool {
	switch {
	case len(names) == 0:
		return folder == (len(patterns) > 0)
	case len(patterns) == 0:
		return false
	case patterns[0] == anyFolders:
		return matches(names, patterns[1:], folder) || takes("*", names[0]) && matches(names[1:], patterns, folder)
	}
	return takes(patterns[0], names[0]) && matches(names[1:], patterns[1:], folder)
}

func takes(pattern, name string) bool {
	ok, err := path.Match(pattern, name)
	return ok && err == nil && !Hidden(pattern, name) && (name != "" || pattern == "") // an empty name stands for a folder
}

// Hidden reports whether a part of a pattern passes over a name that it would match: one that begins with a dot, or with an
// underscore as _SUCCESS and _temporary of Hadoop and Spark do. A part that begins with the same sign takes it. So does one that
// names an extension, because those files have none and _x.csv holds rows.
func Hidden(pattern, name string) bool {
	if extension := path.Ext(pattern); strings.HasPrefix(name, "_") && extension != "" && !strings.ContainsAny(extension, "*?[") {
		return false
	}
	return name != "" && aside(name) && !strings.HasPrefix(pattern, name[:1])
}

// aside reports whether a part of a path is hidden, or only stands for a folder.
func aside(name string) bool {
	return name == "" || name[0] == '.' || name[0] == '_' && !strings.Contains(name, "=")
}
