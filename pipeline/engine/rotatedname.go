package engine

import (
	"path/filepath"
	"strings"
)

// logName is a file's name, taken apart as the tools that rotate logs put it together.
type logName struct {
	dir   string
	plain string // without the suffix of a compression
	// stem is plain without a number or date at its end: app.log for app.log.1. It is empty if the name has no such suffix.
	stem string
	// infixed is plain without a number or date before its extension: app.log for app-2024-05-01.log. It may be empty too.
	infixed string
	packed  bool
}

func parseLogName(name string) logName {
	n := logName{dir: filepath.Dir(name), plain: filepath.Base(name)}
	for _, suffix := range []string{".gz", ".zst", ".bz2", ".xz"} {
		if plain, ok := strings.CutSuffix(n.plain, suffix); ok {
			n.plain, n.packed = plain, true
		}
	}
	n.stem = withoutStamp(n.plain)
	if ext := filepath.Ext(n.plain); n.stem == "" {
		if stem := withoutStamp(strings.TrimSuffix(n.plain, ext)); stem != "" {
			n.infixed = stem + ext
		}
	}
	return n
}

// withoutStamp cuts a separator and a number or date off the end of a name, and returns "" if they are not there.
func withoutStamp(name string) string {
	const separators, digits = "._-", "0123456789"
	for at := max(len(strings.TrimRight(name, separators+digits+":T")), 1); at+1 < len(name); at++ {
		if strings.IndexByte(separators, name[at]) >= 0 && strings.IndexByte(digits, name[at+1]) >= 0 {
			return name[:at]
		}
	}
	return ""
}

// series returns the stem that all generations of a log share. It is empty for names such as part-00001, which number
// different files.
func (n logName) series() string {
	if strings.Contains(n.stem, ".") || strings.HasPrefix(n.plain, n.stem+".") {
		return n.stem
	}
	return ""
}

// succeeds reports whether rotation can have moved the rows of a file with an earlier name to this one. left says that the rows
// have left the earlier file. While they have not, only the names that logrotate and gzip give to copies count.
func (n logName) succeeds(earlier logName, left bool) bool {
	beside := n.dir == earlier.dir
	switch {
	case n.plain == earlier.plain:
		return beside && n.packed != earlier.packed
	case n.stem == earlier.plain:
		return beside || left
	}
	return left && (n.series() != "" && n.series() == earlier.series() || beside && n.infixed == earlier.plain)
}

// keys returns the keys of an index under which a file is found, and successorKeys those under which the files are found that it
// may succeed.
func (n logName) keys() []string {
	return []string{filepath.Join(n.dir, n.plain), "/" + n.plain, "/" + n.series()}
}

func (n logName) successorKeys() []string {
	keys := []string{filepath.Join(n.dir, n.plain)}
	if n.stem != "" {
		keys = append(keys, "/"+n.stem)
	} else if n.infixed != "" {
		keys = append(keys, filepath.Join(n.dir, n.infixed))
	}
	return keys
}
