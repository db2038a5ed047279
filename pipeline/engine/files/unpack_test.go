package files

import (
	"archive/tar"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/runink/runink/internal/errs"
)

// Unpack accepts only the file names that the sink's URI can produce.
func TestUnpackRejectsForeignNames(t *testing.T) {
	for _, c := range []struct {
		uri, name string
		ok        bool
	}{
		{"file://out/{land}/{year}.csv", "out/Peru/2024.csv", true},
		{"file:///data/{land}.csv", "data/A%2FB.csv", true},
		{"file://{land}.csv", "%2Eprofile.csv", true},
		{"file://a.b/{land}.csv", "a.b/two\nlines.csv", true},
		{"file://out/{land}.csv", ".bashrc", false},
		{"file://{land}", ".bashrc", false},
		{"file://out/{land}.csv", "out/a/b.csv", false},
		{"file://out/{land}.csv", "out/a.csv.sh", false},
		{"file://a.b/{land}.csv", "axb/Peru.csv", false},
		{"file://../{land}.csv", "../Peru.csv", false},
	} {
		dir := t.TempDir()
		archive, err := os.Create(filepath.Join(t.TempDir(), "archive"))
		if err != nil {
			t.Fatal(err)
		}
		w := tar.NewWriter(archive)
		if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: c.name, Size: 2, Mode: 0o644, Format: tar.FormatPAX}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte("x\n")); err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		err = Unpack(t.Context(), archive, dir, c.uri, ModeShared)
		if c.ok != (err == nil) || err != nil && !errors.Is(err, errs.Corrupt) {
			t.Errorf("Unpack(%s) with entry %q = %v, want success = %t, or else Corrupt", c.uri, c.name, err, c.ok)
		}
		if text, rerr := os.ReadFile(filepath.Join(dir, c.name)); c.ok != (rerr == nil && string(text) == "x\n") {
			t.Errorf("%s with %q: the file contains %q, %v; want written = %t", c.uri, c.name, text, rerr, c.ok)
		}
	}
}
