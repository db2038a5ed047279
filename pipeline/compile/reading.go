package compile

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
)

// delimiters maps names to separators that are hard to type or to see.
var delimiters = map[string]string{"comma": ",", "semicolon": ";", "tab": "\t", "pipe": "|", "space": " ", `\t`: "\t"}

// Delimiter returns the separator for a delimiter= value, and false if the value is invalid.
func Delimiter(text string) (string, bool) {
	if named, ok := delimiters[text]; ok {
		text = named
	}
	return text, len(text) == 1 && !strings.ContainsAny(text, "\"\r\n")
}

// formatKeys maps each format-specific @source key to its format. If a source has a different format, the key is
// passed to the connector, which may define a key with the same name.
var formatKeys = map[string]string{"bytes": "parquet", "sheet": "xlsx", "element": "xml", "widths": "fixed"}

// parseReadOptions parses the arguments of a source that describe how to read its files.
func (s *scenario) parseReadOptions(b *graph.Block) {
	var r plan.ReadOptions
	hasOptions := false
	if b.Format == plan.BlobFormat {
		s.checkBlobSource(b)
	}
	if b.Format == "csv" && b.Connector == nil && b.AST.Head.Arg("widths") != nil && b.AST.Head.Arg("format") == nil {
		b.Format = "fixed" // for a file such as report.txt
	}
	for i := range b.AST.Head.Args {
		a := &b.AST.Head.Args[i]
		reportInvalid := func(hint string, args ...any) {
			s.Diags.AddAt(lang.CodeValue, a.Value, "invalid value %s=%q for a source", a.Key, a.Value.Text).WithHint(hint, args...)
		}
		text := a.Value.Text
		csvOnly := func() {
			if b.Format != "csv" && b.Format != "fixed" && (b.Format != "xlsx" || a.Key != "header") {
				s.reportCSVOnly(b, a)
			}
		}
		if f := formats.Find(b.Format); (a.Key == "encoding" || a.Key == "compression" || a.Key == "member" && b.Connector == nil && (b.Format != "xlsx" || !formats.IsPacked(b.URI))) && f != nil && (f.Columns != nil || f.Name == "xlsx") {
			s.Diags.AddAtKey(lang.CodeKey, a, "%s= applies only to text files, but %q has format %s", a.Key, b.URI, b.Format).WithHint("remove it")
		}
		if keyFormat, ok := formatKeys[a.Key]; ok && keyFormat != b.Format {
			if b.Connector == nil && b.Format != "" {
				s.Diags.AddAtKey(lang.CodeKey, a, "%s= applies only to format %s, but %q has format %s", a.Key, keyFormat, b.URI, b.Format).WithHint("remove it")
			}
			continue
		}
		switch a.Key {
		case "bytes":
			r.Bytes = a.Value.Strings()
		case "sheet":
			r.Sheet = text
		case "element":
			r.Element = text
		case "member":
			if b.Connector != nil && !readsZip(b) {
				continue
			}
			r.Member = text
		case "widths":
			var ok bool
			if r.Widths, ok = Widths(a.Value.Strings()); !ok {
				reportInvalid("write the width of each column in characters: widths=[10, 4, 8]")
				continue
			}
		case "delimiter":
			if r.Delimiter = s.parseDelimiter(b, a); r.Delimiter == "" {
				continue
			}
		case "header":
			csvOnly()
			enabled, err := strconv.ParseBool(text)
			if err != nil {
				reportInvalid("write header=false if the first line is already a record")
				continue
			}
			r.NoHeader = !enabled
		case "encoding":
			if !plaintext.KnownEncoding(text) {
				reportInvalid("%s", cmp.Or(lang.DidYouMean(text, plaintext.Encodings()), "the encodings are "+strings.Join(plaintext.Encodings(), ", ")))
				continue
			}
			r.Encoding = text
		case "null":
			r.Null = a.Value.Strings()
		case "decimal", "thousands":
			if b.Format != "xlsx" && b.Format != "xml" {
				csvOnly()
			}
			if text == "\u2019" { // a typographic apostrophe is treated as a plain one
				text = "'"
			}
			if a.Key == "decimal" && text != "," && text != "." || a.Key == "thousands" && !slices.Contains([]string{",", ".", " ", "'", "_"}, text) {
				reportInvalid(`decimal= must be "." or ","; thousands= must be one of . , ' _ or a space`)
				continue
			}
			if a.Key == "decimal" {
				r.Decimal = text
			} else {
				r.Thousands = text
			}
		case "compression":
			if !slices.Contains([]string{"gzip", "zstd", "none"}, text) && !plaintext.IsExtra(text) {
				reportInvalid("write gzip, zstd, bzip2, xz, zip or none; compression is also detected automatically from the content")
				continue
			}
			r.Compression = text
		case "hive_partitioning":
			enabled, err := strconv.ParseBool(text)
			if err != nil {
				reportInvalid("write hive_partitioning=true to read columns from directory names such as day=2024-05-01")
				continue
			}
			r.Partitions = enabled
		case "resume":
			if b.Connector == nil && !b.IsMalformed() {
				s.parseResume(b, false)
			}
			continue
		case "max_rejected":
			if _, err := plan.ParseRowLimit(text); err != nil {
				reportInvalid("write a row count, such as max_rejected=100, or a percentage, such as max_rejected=1%%")
				continue
			}
			b.MaxRejected = text
			continue
		default:
			continue
		}
		hasOptions = true
	}
	s.parseTableOptions(b, &r)
	decimal := cmp.Or(r.Decimal, ".")
	if r.Thousands == decimal {
		s.Diags.AddAt(lang.CodeValue, b, "source %q uses %q as both the decimal separator and the thousands separator", b.Name, decimal).
			WithHint(`specify both: decimal="," thousands="."`)
	}
	if f := formats.Find(b.Format); f != nil && f.Converted {
		b.Format, r.SourceFormat = f.Base, f.Name
	} else if f != nil && f.Columns == nil {
		r.Unpack = r.Member != "" || plaintext.IsExtra(r.Compression) || s.needsUnpack(b)
	}
	if hasOptions || r.HasOptions() {
		b.ReadOptions = &r
	}
}

// needsUnpack reports whether the name or the files of a source indicate a compression format that not every engine
// supports.
func (s *scenario) needsUnpack(b *graph.Block) bool {
	path, ok := s.sourcePath(b)
	if formats.IsPacked(b.URI) || !ok {
		return formats.IsPacked(b.URI)
	}
	files, err := s.listings.match(path)
	return err == nil && infer.NeedsUnpack(files) // missing files are reported elsewhere
}

// readsZip reports whether a source's URI or arguments say that it reads ZIP archives.
func readsZip(b *graph.Block) bool {
	a := b.AST.Head.Arg("compression")
	return strings.HasSuffix(strings.ToLower(b.URI), ".zip") || a != nil && a.Value.Text == "zip"
}

// Widths parses a list of column widths. It returns false if the list is empty, or if a width is not a positive
// number or is too large for a line.
func Widths(texts []string) ([]int, bool) {
	var widths []int
	for _, text := range texts {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > 1<<20 {
			return nil, false
		}
		widths = append(widths, n)
	}
	return widths, len(widths) > 0
}
