package connector

import (
	"path"
	"slices"
	"strings"
)

// Names is what a source reads of a system with names such as sales/2024/may.csv: one of them, all below a folder, if it is
// empty or ends with a slash, or those that match a pattern. In a pattern * stands for any letters, ? for one and [ab] for
// one of these, none of them for a slash.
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
	if strings.Contains(string(n), "**") {
		return InvalidField("uri", "end the URI with a slash: that reads everything below", "** is not a pattern")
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
	names, patterns := strings.Split(name, "/"), strings.Split(string(n), "/")
	return len(names) == len(patterns) && matches(names, patterns)
}

// Below reports whether a folder, named without a slash at its end, may hold names that the source reads.
func (n Names) Below(folder string) bool {
	if n.Folder() {
		return strings.HasPrefix(string(n), folder+"/") || n.Has(folder)
	}
	names, patterns := strings.Split(folder, "/"), strings.Split(string(n), "/")
	return len(names) < len(patterns) && matches(names, patterns)
}

// matches compares the parts of a path with as many of a pattern.
func matches(names, patterns []string) bool {
	for i, name := range names {
		if Hidden(patterns[i], name) {
			return false
		}
		if name == "" && patterns[i] != "" { // it stands for a folder
			return false
		}
		if ok, err := path.Match(patterns[i], name); !ok || err != nil {
			return false
		}
	}
	return true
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
