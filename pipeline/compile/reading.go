package compile

import (
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
)

// delimiters are names for separators that are hard to type or to see.
var delimiters = map[string]string{"comma": ",", "semicolon": ";", "tab": "\t", "pipe": "|", "space": " ", `\t`: "\t"}

// Delimiter returns the separator that delimiter= names, false if it names none.
func Delimiter(text string) (string, bool) {
	if named, ok := delimiters[text]; ok {
		text = named
	}
	return text, len(text) == 1 && !strings.ContainsAny(text, "\"\r\n")
}

// formatKeys are the keys of @source that belong to one format. For a source of another they are left to its connector,
// which may have a key of the same name.
var formatKeys = map[string]string{"bytes": "parquet", "sheet": "xlsx", "element": "xml", "widths": "fixed"}

// reading takes what a source says about its file.
func (s *scenario) reading(b *block) {
	var r plan.Reading
	said := false
	if b.Format == "csv" && b.Outside == nil && b.ast.Head.Arg("widths") != nil && b.ast.Head.Arg("format") == nil {
		b.Format = "fixed" // of a file such as report.txt
	}
	for i := range b.ast.Head.Args {
		a := &b.ast.Head.Args[i]
		bad := func(hint string, args ...any) {
			s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "%s=%q does not fit a source", a.Key, a.Value.Text).WithHint(hint, args...)
		}
		text := a.Value.Text
		csvOnly := func() {
			if b.Format != "csv" && b.Format != "fixed" && (b.Format != "xlsx" || a.Key != "header") {
				s.onlyCSV(b, a)
			}
		}
		if f := formats.Find(b.Format); (a.Key == "encoding" || a.Key == "compression" || a.Key == "member" && b.Outside == nil) && f != nil && (f.Columns != nil || f.Name == "xlsx") {
			s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "%s= belongs to files of text, and %q is of format %s", a.Key, b.URI, b.Format).WithHint("remove it")
		}
		if of, ok := formatKeys[a.Key]; ok && of != b.Format {
			if b.Outside == nil && b.Format != "" {
				s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "%s= belongs to the format %s, and %q is of format %s", a.Key, of, b.URI, b.Format).WithHint("remove it")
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
			if b.Outside != nil && !namesArchive(b) {
				continue
			}
			r.Member = text
		case "widths":
			var ok bool
			if r.Widths, ok = Widths(a.Value.Strings()); !ok {
				bad("write the number of characters of each column: widths=[10, 4, 8]")
				continue
			}
		case "delimiter":
			if r.Delimiter = s.delimiter(b, a); r.Delimiter == "" {
				continue
			}
		case "header":
			csvOnly()
			yes, err := strconv.ParseBool(text)
			if err != nil {
				bad("write header=false where the first line is a record already")
				continue
			}
			r.NoHeader = !yes
		case "encoding":
			if !plaintext.KnownEncoding(text) {
				bad("%s", orElse(lang.DidYouMean(text, plaintext.Encodings()), "the encodings are "+strings.Join(plaintext.Encodings(), ", ")))
				continue
			}
			r.Encoding = text
		case "null":
			r.Null = a.Value.Strings()
		case "decimal", "thousands":
			csvOnly()
			if text == "\u2019" { // it is read as the plain one, too
				text = "'"
			}
			if a.Key == "decimal" && text != "," && text != "." || a.Key == "thousands" && !contains([]string{",", ".", " ", "'", "_"}, text) {
				bad(`decimal= is "." or ",", thousands= is one of . , ' _ and a space`)
				continue
			}
			if a.Key == "decimal" {
				r.Decimal = text
			} else {
				r.Thousands = text
			}
		case "compression":
			if !contains([]string{"gzip", "zstd", "none"}, text) && !plaintext.IsExtra(text) {
				bad("write gzip, zstd, bzip2, xz, zip or none; all are recognised by the content")
				continue
			}
			r.Compression = text
		case "hive_partitioning":
			yes, err := strconv.ParseBool(text)
			if err != nil {
				bad("write hive_partitioning=true for columns of the names of folders, such as day=2024-05-01")
				continue
			}
			r.Partitions = yes
		case "resume":
			if b.Outside == nil && !b.broken() {
				s.resumes(b, false)
			}
			continue
		case "max_rejected":
			if _, err := plan.ParseShare(text); err != nil {
				bad("write a number of rows, max_rejected=100, or a share of them, max_rejected=1%%")
				continue
			}
			b.MaxRejected = text
			continue
		default:
			continue
		}
		said = true
	}
	s.tableOptions(b, &r)
	decimal := orElse(r.Decimal, ".")
	if r.Thousands == decimal {
		s.diags.Add(lang.CodeValue, b.Pos, b.ast.Head.Width(), "source %q has %q as decimal separator and between thousands", b.Name, decimal).
			WithHint(`name both: decimal="," thousands="."`)
	}
	if f := formats.Find(b.Format); f != nil && f.Converted {
		b.Format, r.Form = f.Base, f.Name
	} else if f != nil && f.Columns == nil {
		r.Unpack = r.Member != "" || plaintext.IsExtra(r.Compression) || s.packed(b)
	}
	if said || r.Said() {
		b.Reading = &r
	}
}

// packed reports whether the name or the files of a source tell a compression that not every engine reads.
func (s *scenario) packed(b *block) bool {
	path, ok := s.sourcePath(b)
	if formats.IsPacked(b.URI) || !ok {
		return formats.IsPacked(b.URI)
	}
	files, err := engine.MatchFiles(path)
	return err == nil && infer.Packed(files) // who needs the files reports that there are none
}

// namesArchive reports whether a source says that it reads ZIP archives.
func namesArchive(b *block) bool {
	a := b.ast.Head.Arg("compression")
	return strings.HasSuffix(strings.ToLower(b.URI), ".zip") || a != nil && a.Value.Text == "zip"
}

// Widths reads the widths of columns, false if one is no positive number or they are too many characters for a line.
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
