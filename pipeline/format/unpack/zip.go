package unpack

import (
	"archive/zip"
	"errors"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// ZIP is a plaintext.Extra. It reads the only file in an archive, or the file that the source specifies.
func ZIP(t *plaintext.Text, in plaintext.File, opts *plan.ReadOptions) (io.Reader, error) {
	z, err := OpenArchive(t, in)
	if err != nil {
		return nil, err
	}
	if IsWorkbook(z) {
		return nil, errs.E(errs.Invalid, op, "the file is an Excel workbook").WithHint("set format=xlsx on @source")
	}
	f, err := Member(z, opts.Member)
	if err != nil {
		return nil, err
	}
	if e := CheckExpansion(f); e != nil && opts.Compression == "" {
		return nil, e.WithHint(trustHint, "zip")
	}
	t.Note("extracted from the ZIP archive: %q", f.Name)
	return Open(f)
}

// OpenArchive reads the central directory of a ZIP archive. The directory is at the end of the archive, so input
// from a pipe or a connector is first copied to a temporary file, which is closed when t is closed.
func OpenArchive(t *plaintext.Text, in plaintext.File) (*zip.Reader, error) {
	if in.RandomAccess == nil {
		f, err := os.CreateTemp("", "runink-zip-")
		size := int64(0)
		if err == nil {
			t.OnClose(f.Close)
			err = os.Remove(f.Name())
		}
		if err == nil {
			size, err = io.Copy(f, in)
		}
		if _, alreadyWrapped := errors.AsType[*errs.Error](err); alreadyWrapped {
			return nil, err
		} else if err != nil {
			return nil, errs.E(errs.Exhausted, op, "cannot copy the archive to a temporary file: %w", err).WithHint("free up space in TMPDIR; in a cluster, raise disk in @requires")
		}
		in.RandomAccess = io.NewSectionReader(f, 0, size)
	}
	z, err := zip.NewReader(in.RandomAccess, in.RandomAccess.Size())
	if err != nil {
		return nil, errs.E(errs.Corrupt, op, "cannot read the central directory at the end of the ZIP archive, byte %d: %w", in.RandomAccess.Size(), err).
			WithHint("the file is truncated or corrupt; copy it again")
	}
	NormalizeNames(z)
	return z, nil
}

// NormalizeNames rewrites the names that Windows programs store, which may have backslashes and a DOS code page.
func NormalizeNames(z *zip.Reader) {
	for _, f := range z.File {
		if !utf8.ValidString(f.Name) {
			var name []rune
			for _, b := range []byte(f.Name) {
				name = append(name, charmap.CodePage437.DecodeByte(b)) // PKWARE APPNOTE.TXT, appendix D
			}
			f.Name = string(name)
		}
		f.Name = withSlashes(f.Name)
	}
}

func withSlashes(name string) string { return strings.ReplaceAll(name, `\`, "/") }

// IsWorkbook reports whether an archive is an Excel workbook.
func IsWorkbook(z *zip.Reader) bool {
	return slices.ContainsFunc(z.File, func(f *zip.File) bool { return strings.HasPrefix(strings.ToLower(f.Name), "xl/workbook.") })
}

// Member returns the file with the given name in an archive. If name is "", it returns the only file, ignoring
// hidden files and the files that macOS adds.
func Member(z *zip.Reader, name string) (*zip.File, error) {
	if name == "" && isOpenDocument(z) {
		return nil, errs.E(errs.Invalid, op, "OpenDocument files are not supported as sources").WithHint("save the file as .xlsx, or save the sheet as CSV")
	}
	var names []string
	var matches []*zip.File
	for _, f := range z.File {
		ignored := isIgnored(f)
		if !ignored && len(names) < maxListed {
			names = append(names, f.Name)
		}
		if f.Name == withSlashes(name) || name == "" && !ignored {
			matches = append(matches, f)
		}
	}
	switch {
	case len(matches) == 1:
		return matches[0], nil
	case len(matches) > 1:
		return nil, errs.E(errs.Invalid, op, "the ZIP archive contains %d files, including %s", len(matches), format.Quote(names)).
			WithHint("select one with member= on @source or with --member; a pattern such as \"*.csv\" reads several")
	case name == "":
		return nil, errs.E(errs.Invalid, op, "the ZIP archive contains no files").WithHint("create the archive again")
	}
	return nil, errs.E(errs.NotFound, op, "file %q not found in the ZIP archive", name).WithHint("its files include %s", format.Quote(names))
}

// isIgnored reports whether an entry is a directory, a hidden file, or a file that macOS, Windows, Office or Spark adds.
func isIgnored(f *zip.File) bool {
	if base := strings.ToLower(path.Base(f.Name)); base == "thumbs.db" || base == "desktop.ini" || strings.HasPrefix(base, "~$") {
		return true
	}
	return strings.HasSuffix(f.Name, "/") || strings.HasPrefix(f.Name, "__MACOSX/") || path.Base(f.Name) == "_SUCCESS" ||
		strings.Contains("/"+strings.TrimPrefix(f.Name, "./"), "/.")
}

// isOpenDocument reports whether an archive is a LibreOffice spreadsheet or other document.
func isOpenDocument(z *zip.Reader) bool {
	hasFile := func(name string) bool {
		return slices.ContainsFunc(z.File, func(f *zip.File) bool { return f.Name == name })
	}
	return hasFile("mimetype") && hasFile("content.xml")
}

// Matching returns the files in an archive whose names match pattern, ignoring case, sorted by name. A pattern
// without a slash matches in every directory.
func Matching(z *zip.Reader, pattern string) ([]*zip.File, error) {
	var found, withBackslashes []*zip.File
	for _, f := range z.File {
		name := f.Name
		if !strings.Contains(pattern, "/") {
			name = path.Base(name)
		}
		matches, err := path.Match(strings.ToLower(pattern), strings.ToLower(name))
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "member=%q: %w", pattern, err).WithHint("write [[] to match a bracket in a name")
		}
		if matches && !isIgnored(f) {
			found = append(found, f)
		}
		if matches, err := path.Match(strings.ToLower(pattern), strings.ToLower(strings.ReplaceAll(f.Name, "/", `\`))); err == nil && matches && !isIgnored(f) {
			withBackslashes = append(withBackslashes, f)
		}
	}
	if len(found) == 0 { // The pattern may describe the names as Windows stored them.
		found = withBackslashes
	}
	if len(found) == 0 {
		f, err := Member(z, pattern) // the pattern may be a literal file name; if it is not, the error lists the files
		return []*zip.File{f}, err
	}
	slices.SortStableFunc(found, func(a, b *zip.File) int { return strings.Compare(a.Name, b.Name) })
	return found, nil
}

// ListMembers is a plaintext.MemberLister.
func ListMembers(t *plaintext.Text, in plaintext.File, opts *plan.ReadOptions) ([]plaintext.Member, error) {
	z, err := OpenArchive(t, in)
	if err != nil {
		return nil, err
	}
	files, err := Matching(z, opts.Member)
	if err != nil {
		return nil, err
	}
	members := make([]plaintext.Member, len(files))
	for i, f := range files {
		if e := CheckExpansion(f); e != nil && opts.Compression == "" {
			return nil, e.WithHint(trustHint, "zip")
		}
		members[i] = plaintext.Member{Name: f.Name, Open: func() (io.Reader, error) { return Open(f) }}
	}
	return members, nil
}

// maxListed is the maximum number of files that a message lists.
const maxListed = 10

// CheckExpansion returns an error if the compression ratio of f suggests a decompression bomb. The error has no
// hint. Checking the declared size is enough, because a file cannot expand beyond that size.
func CheckExpansion(f *zip.File) *errs.Error {
	if f.UncompressedSize64 > uncheckedSize && f.UncompressedSize64/maxRatio > f.CompressedSize64 {
		return expansionError(f.Name, int64(f.CompressedSize64), int64(min(f.UncompressedSize64, 1<<62)))
	}
	return nil
}

// Open returns a reader for a file in an archive. The reader holds only memory, so it does not need to be closed.
func Open(f *zip.File) (io.Reader, error) {
	const encrypted = 1 // PKWARE APPNOTE.TXT, 4.4.4
	if f.Flags&encrypted != 0 {
		return nil, errs.E(errs.Invalid, op, "%q in the ZIP archive is password-protected", f.Name).WithHint("extract it first")
	}
	r, err := f.Open()
	if errors.Is(err, zip.ErrAlgorithm) {
		return nil, errs.E(errs.Invalid, op, "%q in the ZIP archive uses compression method %d, but only deflate is supported", f.Name, f.Method).WithHint("extract it first")
	} else if err != nil {
		return nil, errs.E(errs.Corrupt, op, "%q in the ZIP archive: %w", f.Name, err).WithHint("the file is corrupt; copy it again")
	}
	return &guardedReader{r: r, formatName: "ZIP"}, nil
}
