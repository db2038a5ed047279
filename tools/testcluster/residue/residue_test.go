package residue

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"
)

func TestMarkersAreFoundInEveryEncoding(t *testing.T) {
	gzipped := func(w io.Writer, text string) error {
		z := gzip.NewWriter(w)
		_, err := io.WriteString(z, text)
		return errors.Join(err, z.Close())
	}
	plain := func(encode func(string) string) func(io.Writer, string) error {
		return func(w io.Writer, text string) error {
			_, err := io.WriteString(w, encode(text))
			return err
		}
	}
	for name, write := range map[string]func(w io.Writer, text string) error{
		"upper case": plain(strings.ToUpper),
		"UTF-16":     plain(func(text string) string { return strings.Join(strings.Split(text, ""), "\x00") }),
		"base64":     plain(func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }),
		"gzip":       gzipped,
		"zstd": func(w io.Writer, text string) error {
			z, err := zstd.NewWriter(w)
			if err != nil {
				return err
			}
			_, err = io.WriteString(z, text)
			return errors.Join(err, z.Close())
		},
		"gzip in tar": func(w io.Writer, text string) error {
			var file bytes.Buffer
			archive := tar.NewWriter(w)
			err := errors.Join(gzipped(&file, text), archive.WriteHeader(&tar.Header{Name: "a", Size: int64(file.Len())}))
			_, writeErr := file.WriteTo(archive)
			return errors.Join(err, writeErr, archive.Close())
		},
		"ZIP": func(w io.Writer, text string) error {
			archive := zip.NewWriter(w)
			f, err := archive.Create("a")
			if err == nil {
				_, err = io.WriteString(f, text)
			}
			return errors.Join(err, archive.Close())
		},
		"Parquet": func(w io.Writer, text string) error {
			type row struct{ Text string }
			return parquet.Write(w, []row{{"a"}, {text}, {"z"}}, parquet.Compression(&parquet.Gzip)) // The statistics have only a and z.
		},
	} {
		dir := t.TempDir()
		for file, text := range map[string]string{"with": "ann@example.org", "without": "bob@example.org"} {
			var content bytes.Buffer
			err := write(&content, strings.Repeat("filler, ", 100)+text+" and more")
			if err := errors.Join(err, os.WriteFile(filepath.Join(dir, file), content.Bytes(), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if paths, err := Find(dir, "ann@example.org"); err != nil || len(paths) != 1 || filepath.Base(paths[0]) != "with" {
			t.Errorf("%s: found %q: %v", name, paths, err)
		}
	}
}
