// Package formats lists the formats of sources and sinks.
package formats

import (
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/format/arrows"
	"github.com/runink/runink/pipeline/format/avro"
	"github.com/runink/runink/pipeline/format/blob"
	"github.com/runink/runink/pipeline/format/csv"
	_ "github.com/runink/runink/pipeline/format/extras" // registers the readers of the converted formats
	"github.com/runink/runink/pipeline/format/fixed"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/parquet"
	"github.com/runink/runink/pipeline/format/xlsx"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// All lists the formats, in the order in which messages show them.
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
	&blob.Def,
}

// Find returns the format with the given name, or nil if there is none.
func Find(name string) *format.Def {
	return find(func(d *format.Def) bool { return d.Name == name })
}

// OfSource returns the format that the extension of a source file implies, or nil if it implies none.
func OfSource(file string) *format.Def {
	if IsPacked(file) {
		file = strings.TrimSuffix(file, filepath.Ext(file))
	}
	suffix, _ := suffixOf(file)
	return find(func(d *format.Def) bool {
		return slices.Contains(d.Suffixes, suffix) || slices.Contains(d.ReadSuffixes, suffix)
	})
}

// IsPacked reports whether the file's extension implies a compression format that only sources support.
func IsPacked(file string) bool {
	return slices.Contains([]string{".bz2", ".xz", ".zip"}, strings.ToLower(filepath.Ext(file)))
}

// OfSink returns the format and the compression that the extension of a sink file implies. The format is nil if the
// extension implies none.
func OfSink(file string) (d *format.Def, compression string) {
	suffix, compression := suffixOf(file)
	return find(func(d *format.Def) bool { return slices.Contains(d.Suffixes, suffix) }), compression
}

// OfContent returns the format whose magic bytes match the start of a file, or nil if there is none. If the magic
// bytes are printable and more text follows them, as in the CSV header PAR1,PAR2, they do not count as a match.
func OfContent(head []byte) *format.Def {
	return find(func(d *format.Def) bool {
		rest, ok := strings.CutPrefix(string(head), d.Magic)
		return ok && d.Magic != "" && !(isText(d.Magic) && rest != "" && isText(rest[:1]))
	})
}

func isText(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return r < ' ' && r != '\t' && r != '\r' && r != '\n' || r == utf8.RuneError }) < 0
}

// MagicSize returns the number of bytes that OfContent needs.
func MagicSize() int {
	n := 0
	for _, d := range All {
		n = max(n, len(d.Magic)+1)
	}
	return n
}

func find(match func(*format.Def) bool) *format.Def {
	return slicesx.First(All, match)
}

// Names returns the names of all formats.
func Names() []string {
	names := make([]string, len(All))
	for i, d := range All {
		names[i] = d.Name
	}
	return names
}

// Suffixes returns the most common extension of each format that a sink can write.
func Suffixes() []string {
	var list []string
	for _, d := range All {
		if len(d.Suffixes) > 0 {
			list = append(list, d.Suffixes[0])
		}
	}
	return list
}

// suffixOf returns a file's extension and compression format. A compression extension such as .gz is not part of the
// suffix.
func suffixOf(file string) (suffix, compression string) {
	suffix = strings.ToLower(filepath.Ext(file))
	if compression = map[string]string{".gz": "gzip", ".zst": "zstd"}[suffix]; compression != "" {
		suffix = strings.ToLower(filepath.Ext(file[:len(file)-len(suffix)]))
	}
	return suffix, compression
}
