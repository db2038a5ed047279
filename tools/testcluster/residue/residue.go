// Package residue searches the files of nodes for values that must no longer be there.
//
// It reads every byte, including the free pages of Barn's tables and the truncated entries of its log. It also looks inside
// Parquet, gzip, zstd, tar and ZIP data at any depth, and finds values in UTF-16 and base64. It decrypts nothing.
package residue

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"unicode/utf16"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"
)

// Find returns the regular files under dir that have a marker in their content or their path, ignoring case. Each marker
// must have at least 8 bytes. The nodes may be running.
func Find(dir string, markers ...string) (paths []string, _ error) {
	var s searcher
	for _, marker := range markers {
		s = append(s, encodings(marker)...)
	}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		var data []byte
		if err == nil && e.Type().IsRegular() {
			data, err = os.ReadFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) && path != dir {
			return nil
		}
		if err != nil || e.IsDir() {
			return err
		}
		found, err := s.search(data)
		if found || s.contains([]byte(path)) {
			paths = append(paths, path)
		} else if err != nil {
			return fmt.Errorf("decode %s: %w", path, err)
		}
		return nil
	})
	return paths, err
}

// searcher holds byte sequences in lower case.
type searcher [][]byte

func encodings(marker string) (all searcher) {
	var wide []byte
	for _, unit := range utf16.Encode([]rune(marker)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	all = searcher{lower([]byte(marker)), lower(wide[:len(wide)-1])} // Without its last byte, ASCII matches in both byte orders.
	for skip := range 3 {
		groups := marker[skip:]
		all = append(all, lower(base64.StdEncoding.AppendEncode(nil, []byte(groups[:len(groups)/3*3]))))
	}
	return all
}

// lower changes only ASCII letters. bytes.ToLower would replace the bytes that are not UTF-8.
func lower(data []byte) []byte {
	out := slices.Clone(data)
	for i, b := range out {
		if b >= 'A' && b <= 'Z' {
			out[i] += 'a' - 'A'
		}
	}
	return out
}

func (s searcher) contains(data []byte) bool {
	data = lower(data)
	return slices.ContainsFunc(s, func(sequence []byte) bool { return bytes.Contains(data, sequence) })
}

func (s searcher) search(data []byte) (bool, error) {
	if s.contains(data) {
		return true, nil
	}
	parts, err := decode(data)
	for _, part := range parts {
		if found, err := s.search(part); found || err != nil {
			return found, err
		}
	}
	return false, err
}

// decode returns what a container holds, or nothing if data is not one.
func decode(data []byte) ([][]byte, error) {
	const tarMagicOffset = 257
	switch r := bytes.NewReader(data); {
	case bytes.HasPrefix(data, []byte("PAR1")):
		return parquetValues(r)
	case bytes.HasPrefix(data, []byte("\x1f\x8b\x08")):
		z, err := gzip.NewReader(r)
		if err != nil {
			return nil, err
		}
		return readAll(z)
	case bytes.HasPrefix(data, []byte("\x28\xb5\x2f\xfd")):
		z, err := zstd.NewReader(r)
		if err != nil {
			return nil, err
		}
		defer z.Close()
		return readAll(z)
	case bytes.HasPrefix(data, []byte("PK\x03\x04")):
		return zipFiles(r)
	case bytes.HasPrefix(data[min(len(data), tarMagicOffset):], []byte("ustar")):
		return tarFiles(r)
	}
	return nil, nil
}

func readAll(r io.Reader) ([][]byte, error) {
	content, err := io.ReadAll(r)
	return [][]byte{content}, err
}

func parquetValues(r *bytes.Reader) ([][]byte, error) {
	f, err := parquet.OpenFile(r, r.Size())
	if err != nil {
		return nil, err
	}
	var text []byte
	rows, batch := parquet.NewReader(f), make([]parquet.Row, 256)
	defer rows.Close()
	for err == nil {
		var n int
		n, err = rows.ReadRows(batch)
		for _, value := range slices.Concat(batch[:n]...) {
			text = fmt.Appendf(text, "\n%s", value.String())
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return [][]byte{text}, err
}

func zipFiles(r *bytes.Reader) (files [][]byte, _ error) {
	archive, err := zip.NewReader(r, r.Size())
	if err != nil {
		return nil, err
	}
	for _, f := range archive.File {
		content, err := f.Open()
		if err != nil {
			return files, err
		}
		data, err := io.ReadAll(content)
		if err := errors.Join(err, content.Close()); err != nil {
			return files, err
		}
		files = append(files, data)
	}
	return files, nil
}

func tarFiles(r io.Reader) (files [][]byte, _ error) {
	for archive := tar.NewReader(r); ; {
		if _, err := archive.Next(); errors.Is(err, io.EOF) {
			return files, nil
		} else if err != nil {
			return files, err
		}
		data, err := io.ReadAll(archive)
		if err != nil {
			return files, err
		}
		files = append(files, data)
	}
}
