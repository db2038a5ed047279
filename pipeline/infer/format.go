package infer

import (
	"archive/zip"
	"bytes"
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/fixed"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/format/unpack"
	"github.com/runink/runink/pipeline/format/xlsx"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// FormatOf returns the format that a file name implies, or "" if it implies none.
func FormatOf(name string) string { return NameOf(formats.OfSource(strings.TrimRight(name, "*/"))) }

// NameOf returns the format name that a source uses for f, or "" if f is nil. For tsv it returns csv, because one
// reader handles both.
func NameOf(f *format.Def) string {
	switch {
	case f == nil:
		return ""
	case f.Converted:
		return f.Name
	}
	return cmp.Or(f.Base, f.Name)
}

// FormatOfFiles returns the format of the files that name expands to, or "" if it cannot be determined. It tries
// three things in order: the first bytes of the first file, the extension in name itself, and the extensions of the
// files. In the last case, all files must have the same format. member is the selected file in a ZIP archive, if
// any.
func FormatOfFiles(name string, files []string, member string) (string, error) {
	byName, firstFile := cmp.Or(FormatOf(member), FormatOf(name)), ""
	if byName == "" {
		for _, file := range files {
			switch f := FormatOf(file); {
			case f == "" || f == byName:
			case byName == "":
				byName, firstFile = f, file
			default:
				return "", errs.E(errs.Invalid, "detect the format", "%s has files in different formats, such as %s and %s", name, filepath.Base(firstFile), filepath.Base(file)).
					WithHint("select the files of one format, for example with **/*%s", filepath.Ext(firstFile))
			}
		}
	}
	head := headOf(files[0])
	if f := formats.OfContent(head); f != nil {
		return NameOf(f), nil
	}
	if plaintext.CompressionOf(head) == "zip" {
		if inArchive, err := formatInArchive(files[0], member); byName == "" || inArchive == xlsx.Def.Name {
			return inArchive, err
		}
	}
	return byName, nil
}

// headOf returns the first bytes of a file, or nil if it cannot be read. The error is reported later, when the file
// is actually read.
func headOf(file string) []byte {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() { // opening a pipe would block
		return nil
	}
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	head := make([]byte, max(formats.MagicSize(), 16))
	n, err := io.ReadFull(f, head)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return head[:n]
}

// formatInArchive returns the format of a ZIP archive: xlsx for a workbook, and otherwise the format that its
// member's name implies.
func formatInArchive(file, member string) (string, error) {
	z, err := zip.OpenReader(file)
	if err != nil {
		return "", errs.E(errs.Corrupt, "read "+filepath.Base(file), "cannot read the central directory at the end of the ZIP archive: %w", err).
			WithHint("the file is truncated or corrupt; copy it again")
	}
	defer z.Close()
	unpack.NormalizeNames(&z.Reader)
	if unpack.IsWorkbook(&z.Reader) {
		return xlsx.Def.Name, nil
	}
	if opts := (plan.ReadOptions{Member: member}); opts.HasMemberPattern() {
		matches, err := unpack.Matching(&z.Reader, member)
		if err != nil {
			return "", err
		}
		return FormatOf(matches[0].Name), nil
	}
	f, err := unpack.Member(&z.Reader, member)
	if err != nil {
		return "", err
	}
	return FormatOf(f.Name), nil
}

// NeedsUnpack reports whether any of the files is compressed with bzip2, xz or ZIP, which requires
// plan.ReadOptions.Unpack. It checks all file names, and the content of the first maxFiles files.
func NeedsUnpack(files []string) bool {
	return slices.ContainsFunc(files, formats.IsPacked) ||
		slices.ContainsFunc(files[:min(len(files), maxFiles)], func(f string) bool { return plaintext.IsExtra(plaintext.CompressionOf(headOf(f))) })
}

// defOf returns the format of a file that starts with head, or nil if the format must be detected from the decoded
// text.
func defOf(head []byte, name string, opts *plan.ReadOptions) *format.Def {
	def := cmp.Or(formats.OfContent(head), formats.Find(opts.SourceFormat), formats.Find(name))
	switch {
	case len(opts.Widths) > 0 && (def == nil || def.Name == "csv"):
		return &fixed.Def
	case def != nil:
		return def
	case opts.Sheet != "":
		return &xlsx.Def
	case opts.Element != "", bytes.HasPrefix(bytes.TrimPrefix(head, []byte("\ufeff")), []byte("<?xml")):
		return &xmlrows.Def
	}
	return nil
}
