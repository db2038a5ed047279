package unpack

import (
	"archive/zip"
	"errors"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// ZIP is a plaintext.Extra. It reads the one file of an archive, or the one that the source names.
func ZIP(t *plaintext.Text, in plaintext.File, how *plan.Reading) (io.Reader, error) {
	z, err := OpenArchive(t, in)
	if err != nil {
		return nil, err
	}
	if IsWorkbook(z) {
		return nil, errs.E(errs.Invalid, op, "the file is an Excel workbook").WithHint("say format=xlsx on @source")
	}
	f, err := Member(z, how.Member)
	if err != nil {
		return nil, err
	}
	if e := Endless(f); e != nil && how.Compression == "" {
		return nil, e.WithHint(trustHint, "zip")
	}
	t.Note("unpacked from the ZIP archive: %q", f.Name)
	return Open(f)
}

// OpenArchive reads the list of a ZIP archive. That stands at its end, so what comes from a pipe or a connector is first
// copied to a temporary file, which t closes.
func OpenArchive(t *plaintext.Text, in plaintext.File) (*zip.Reader, error) {
	if in.At == nil {
		f, err := os.CreateTemp("", "runink-zip-")
		size := int64(0)
		if err == nil {
			t.OnClose(f.Close)
			err = os.Remove(f.Name())
		}
		if err == nil {
			size, err = io.Copy(f, in)
		}
		if _, said := errors.AsType[*errs.Error](err); said {
			return nil, err
		} else if err != nil {
			return nil, errs.E(errs.Exhausted, op, "keep the archive: %w", err).WithHint("make room in TMPDIR; in a cluster, raise disk in @requires")
		}
		in.At = io.NewSectionReader(f, 0, size)
	}
	z, err := zip.NewReader(in.At, in.At.Size())
	if err != nil {
		return nil, errs.E(errs.Corrupt, op, "the ZIP archive has no list of its files at its end, byte %d: %w", in.At.Size(), err).
			WithHint("copy the file again: it was cut off or is damaged")
	}
	return z, nil
}

// IsWorkbook reports whether an archive is a workbook of Excel.
func IsWorkbook(z *zip.Reader) bool {
	return slices.ContainsFunc(z.File, func(f *zip.File) bool { return strings.HasPrefix(f.Name, "xl/workbook.") })
}

// Member returns the file of an archive that has a name. Without a name it returns the only one, beside hidden files and
// those that macOS adds.
func Member(z *zip.Reader, name string) (*zip.File, error) {
	if name == "" && isOpenDocument(z) {
		return nil, errs.E(errs.Invalid, op, "the file is an OpenDocument file, which a source does not read").WithHint("save it as .xlsx, or the sheet as CSV")
	}
	var names []string
	var found []*zip.File
	for _, f := range z.File {
		aside := isAside(f)
		if !aside && len(names) < maxNamed {
			names = append(names, f.Name)
		}
		if f.Name == name || name == "" && !aside {
			found = append(found, f)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return nil, errs.E(errs.Invalid, op, "the ZIP archive has %d files, among them %s", len(found), format.Quote(names)).
			WithHint("name one, with member= on @source or --member here; a pattern such as \"*.csv\" reads several")
	case name == "":
		return nil, errs.E(errs.Invalid, op, "the ZIP archive has no file").WithHint("make the archive again")
	}
	return nil, errs.E(errs.NotFound, op, "the ZIP archive has no file %q", name).WithHint("among its files are %s", format.Quote(names))
}

// isAside reports whether an entry is a folder, a hidden file, or one that macOS or Spark adds.
func isAside(f *zip.File) bool {
	return strings.HasSuffix(f.Name, "/") || strings.HasPrefix(f.Name, "__MACOSX/") || path.Base(f.Name) == "_SUCCESS" ||
		strings.Contains("/"+strings.TrimPrefix(f.Name, "./"), "/.")
}

// isOpenDocument reports whether an archive is a spreadsheet or another document of LibreOffice.
func isOpenDocument(z *zip.Reader) bool {
	has := func(name string) bool {
		return slices.ContainsFunc(z.File, func(f *zip.File) bool { return f.Name == name })
	}
	return has("mimetype") && has("content.xml")
}

// Matching returns the files of an archive whose name matches a pattern in any letter case, in the order of their names. A pattern without a
// slash matches in every folder.
func Matching(z *zip.Reader, pattern string) ([]*zip.File, error) {
	var found []*zip.File
	for _, f := range z.File {
		name := f.Name
		if !strings.Contains(pattern, "/") {
			name = path.Base(name)
		}
		matches, err := path.Match(strings.ToLower(pattern), strings.ToLower(name))
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "member=%q: %w", pattern, err).WithHint("write [[] for a bracket in a name")
		}
		if matches && !isAside(f) {
			found = append(found, f)
		}
	}
	if len(found) == 0 {
		f, err := Member(z, pattern) // a file may have that very name; otherwise the error lists the files
		return []*zip.File{f}, err
	}
	slices.SortStableFunc(found, func(a, b *zip.File) int { return strings.Compare(a.Name, b.Name) })
	return found, nil
}

// ListMembers is a plaintext.MemberLister.
func ListMembers(t *plaintext.Text, in plaintext.File, how *plan.Reading) ([]plaintext.Member, error) {
	z, err := OpenArchive(t, in)
	if err != nil {
		return nil, err
	}
	files, err := Matching(z, how.Member)
	if err != nil {
		return nil, err
	}
	members := make([]plaintext.Member, len(files))
	for i, f := range files {
		if e := Endless(f); e != nil && how.Compression == "" {
			return nil, e.WithHint(trustHint, "zip")
		}
		members[i] = plaintext.Member{Name: f.Name, Open: func() (io.Reader, error) { return Open(f) }}
	}
	return members, nil
}

// maxNamed is how many files of an archive a message names.
const maxNamed = 10

// Endless returns the error, without a hint, of a file that unpacks to far more than data does, and nil for another. No file
// unpacks to more than its archive says.
func Endless(f *zip.File) *errs.Error {
	if f.UncompressedSize64 > freeSize && f.UncompressedSize64/maxRatio > f.CompressedSize64 {
		return endless(f.Name, int64(f.CompressedSize64), int64(min(f.UncompressedSize64, 1<<62)))
	}
	return nil
}

// Open reads a file of an archive. What it returns holds nothing but memory.
func Open(f *zip.File) (io.Reader, error) {
	const encrypted = 1 // APPNOTE.TXT of PKWARE, 4.4.4
	if f.Flags&encrypted != 0 {
		return nil, errs.E(errs.Invalid, op, "%q in the ZIP archive has a password", f.Name).WithHint("unpack it first")
	}
	r, err := f.Open()
	if errors.Is(err, zip.ErrAlgorithm) {
		return nil, errs.E(errs.Invalid, op, "%q in the ZIP archive is compressed by method %d, and only deflate is read", f.Name, f.Method).WithHint("unpack it first")
	} else if err != nil {
		return nil, errs.E(errs.Corrupt, op, "%q in the ZIP archive: %w", f.Name, err).WithHint("copy the file again: it is damaged")
	}
	return &watched{r: r, what: "ZIP"}, nil
}
