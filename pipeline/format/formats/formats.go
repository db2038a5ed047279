// Package formats lists the formats of sources and sinks.
package formats

import (
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/format/arrows"
	"github.com/runink/runink/pipeline/format/avro"
	"github.com/runink/runink/pipeline/format/csv"
	_ "github.com/runink/runink/pipeline/format/extras" // what reads the converted formats
	"github.com/runink/runink/pipeline/format/fixed"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/parquet"
	"github.com/runink/runink/pipeline/format/xlsx"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// All are the formats, in the order in which messages name them.
var All = []*format.Def{
	&csv.Def,
	&csv.Tabs,
	&jsonl.Def,
	&jsonl.Array,
	&arrow.Def,
	&arrows.Def,
	&avro.Def,
	&parquet.Def,
	&fixed.Def,
	&xlsx.Def,
	&xmlrows.Def,
}

// Find returns the format of a name, nil if there is none.
func Find(name string) *format.Def {
	return find(func(d *format.Def) bool { return d.Name == name })
}

// OfSource returns the format that the name of a source's file tells, and OfSink that of a sink's. They
// return nil where it tells none.
func OfSource(file string) *format.Def {
	if IsPacked(file) {
		file = strings.TrimSuffix(file, filepath.Ext(file))
	}
	suffix, _ := suffixOf(file)
	return find(func(d *format.Def) bool {
		return slices.Contains(d.Suffixes, suffix) || slices.Contains(d.ReadSuffixes, suffix)
	})
}

// IsPacked reports whether the name of a file tells a compression that only sources have.
func IsPacked(file string) bool {
	return slices.Contains([]string{".bz2", ".xz", ".zip"}, strings.ToLower(filepath.Ext(file)))
}

// OfSink is described at OfSource. It also returns how the file is compressed.
func OfSink(file string) (d *format.Def, compression string) {
	suffix, compression := suffixOf(file)
	return find(func(d *format.Def) bool { return slices.Contains(d.Suffixes, suffix) }), compression
}

// OfContent returns the format that the first bytes of a file tell, nil where they tell none. A text that
// begins with the letters of one, such as the header PAR1,PAR2, goes on as a text.
func OfContent(head []byte) *format.Def {
	return find(func(d *format.Def) bool {
		rest, ok := strings.CutPrefix(string(head), d.Magic)
		return ok && d.Magic != "" && !(isText(d.Magic) && rest != "" && isText(rest[:1]))
	})
}

func isText(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return r < ' ' && r != '\t' && r != '\r' && r != '\n' || r == utf8.RuneError }) < 0
}

// MagicSize is how many bytes OfContent wants.
func MagicSize() int {
	n := 0
	for _, d := range All {
		n = max(n, len(d.Magic)+1)
	}
	return n
}

func find(is func(*format.Def) bool) *format.Def {
	if i := slices.IndexFunc(All, is); i >= 0 {
		return All[i]
	}
	return nil
}

// Names returns the names of all formats.
func Names() []string {
	names := make([]string, len(All))
	for i, d := range All {
		names[i] = d.Name
	}
	return names
}

// Suffixes returns the usual suffix of each format that a sink writes.
func Suffixes() []string {
	var list []string
	for _, d := range All {
		if len(d.Suffixes) > 0 {
			list = append(list, d.Suffixes[0])
		}
	}
	return list
}

// suffixOf returns the last suffix of a file's name that does not say how it is compressed.
func suffixOf(file string) (suffix, compression string) {
	suffix = strings.ToLower(filepath.Ext(file))
	if compression = map[string]string{".gz": "gzip", ".zst": "zstd"}[suffix]; compression != "" {
		suffix = strings.ToLower(filepath.Ext(file[:len(file)-len(suffix)]))
	}
	return suffix, compression
}
