package compile

import (
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/plaintext"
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
var formatKeys = map[string]string{"bytes": "parquet"}

// reading takes what a source says about its file.
func (s *scenario) reading(b *block) {
	var r plan.Reading
	said := false
	for i := range b.ast.Head.Args {
		a := &b.ast.Head.Args[i]
		bad := func(hint string, args ...any) {
			s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "%s=%q does not fit a source", a.Key, a.Value.Text).WithHint(hint, args...)
		}
		text := a.Value.Text
		csvOnly := func() {
			if b.Format != "csv" {
				s.onlyCSV(b, a)
			}
		}
		if f := formats.Find(b.Format); (a.Key == "encoding" || a.Key == "compression") && f != nil && f.Columns != nil {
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
			if !contains([]string{"gzip", "zstd", "none"}, text) {
				bad("write gzip, zstd or none; both are recognised by the content")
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
	decimal := orElse(r.Decimal, ".")
	if r.Thousands == decimal {
		s.diags.Add(lang.CodeValue, b.Pos, b.ast.Head.Width(), "source %q has %q as decimal separator and between thousands", b.Name, decimal).
			WithHint(`name both: decimal="," thousands="."`)
	}
	if said {
		b.Reading = &r
	}
}
