// Package filearchive writes the tar archive in which a slice receives the files of one source.
package filearchive

import (
	"archive/tar"
	"io"
)

// marker is the PAX record at the start of every archive. A slice uses it to distinguish an archive from a plain file. The
// slice cannot rely on the control plane to say which kind an input is, because the control nodes may run two different releases.
const marker = "RUNINK.files"

// IsMarker reports whether h is the first header of such an archive.
func IsMarker(h *tar.Header) bool {
	return h.Typeflag == tar.TypeXGlobalHeader && h.PAXRecords[marker] != ""
}

// Writer writes an archive. The same files always produce the same bytes.
type Writer struct{ tar *tar.Writer }

// NewWriter starts an archive.
func NewWriter(w io.Writer) (Writer, error) {
	t := tar.NewWriter(w)
	return Writer{t}, t.WriteHeader(&tar.Header{Typeflag: tar.TypeXGlobalHeader, PAXRecords: map[string]string{marker: "1"}})
}

// Add adds a file of the given size.
func (w Writer) Add(name string, size int64, content io.Reader) error {
	if err := w.tar.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o644, Format: tar.FormatPAX}); err != nil {
		return err
	}
	_, err := io.Copy(w.tar, content)
	return err
}

// Close ends the archive.
func (w Writer) Close() error { return w.tar.Close() }
