package nexmark

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Same compares the rows in the files under two directories. It returns the number of rows, or an error if they
// differ. It ignores row order and the formatting of numbers and timestamps. Of a changelog, it compares the rows
// that remain at the end.
func Same(gotDir, wantDir string) (int, error) {
	got, err1 := readRows(gotDir)
	want, err2 := readRows(wantDir)
	if err := errors.Join(err1, err2); err != nil {
		return 0, err
	}
	if len(got) == 0 && len(want) == 0 {
		return 0, fmt.Errorf("%s and %s have no rows", gotDir, wantDir)
	}
	i := 0
	for i < min(len(got), len(want)) && got[i] == want[i] {
		i++
	}
	if i == len(got) && i == len(want) {
		return i, nil
	}
	return 0, fmt.Errorf("%s has %d rows and %s has %d; the first rows that differ are\n%s\nand\n%s", gotDir, len(got), wantDir, len(want),
		append(got, "none")[i], append(want, "none")[i])
}

// readRows returns the sorted, canonical rows of all non-hidden files under dir.
func readRows(dir string) (rows []string, err error) {
	counts := map[string]int{}
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.ContainsAny(d.Name()[:1], "._") {
			return err
		}
		var columns []string
		for segment := range strings.SplitSeq(name, "/") {
			if column, escaped, ok := strings.Cut(segment, "="); ok {
				value, err := url.PathUnescape(escaped)
				if err != nil {
					return err
				}
				columns = append(columns, fmt.Sprintf("%q:%q", column, value))
			}
		}
		file, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		lines := bufio.NewScanner(file)
		for lines.Scan() {
			if !json.Valid(lines.Bytes()) {
				return errors.Join(fmt.Errorf("%s: invalid JSON line %q", file.Name(), lines.Bytes()), file.Close())
			}
			row, weight := cutChange(lines.Bytes())
			key := canonical(row, columns)
			counts[key] += weight
			if counts[key] == 0 {
				delete(counts, key)
			}
		}
		return errors.Join(lines.Err(), file.Close())
	})
	for row, n := range counts {
		if n < 0 {
			return nil, errors.Join(err, fmt.Errorf("%s deletes a row that it does not insert: %s", dir, row))
		}
		rows = append(rows, slices.Repeat([]string{row}, n)...)
	}
	slices.Sort(rows)
	return rows, err
}

// changeForms lists the texts around a changed row: Runink's column op, and the Debezium envelope that Flink writes.
var changeForms = []struct {
	prefix, suffix []byte
	weight         int
}{
	{nil, []byte(`,"op":"insert"}`), 1},
	{nil, []byte(`,"op":"delete"}`), -1},
	{[]byte(`{"before":null,"after":`), []byte(`,"op":"c"}`), 1},
	{[]byte(`{"before":`), []byte(`,"after":null,"op":"d"}`), -1},
}

// cutChange returns the fields of the row in a line. weight is -1 if the line deletes the row, and otherwise 1.
func cutChange(line []byte) (row []byte, weight int) {
	for _, form := range changeForms {
		if row, ok := bytes.CutSuffix(line, form.suffix); ok {
			return bytes.TrimPrefix(row, form.prefix), form.weight
		}
	}
	return line, 1
}

// canonical returns the normalized, sorted fields of a row, including the partition columns from its directory
// names. It assumes that strings in the events contain no commas.
func canonical(line []byte, columns []string) string {
	fields := strings.Split(string(bytes.Trim(line, "{}")), ",")
	for i, field := range fields {
		name, value, _ := strings.Cut(field, ":")
		if text, quoted := strings.CutPrefix(value, `"`); !quoted && strings.Contains(value, ".") {
			fields[i] = name + ":" + strings.TrimSuffix(strings.TrimRight(value, "0"), ".")
		} else if len(text) > len(time.DateTime) && text[len(time.DateOnly)] == 'T' {
			if t, err := time.Parse(time.RFC3339, strings.TrimRight(text, `Z"`)+"Z"); err == nil {
				fields[i] = name + ":" + t.Format(time.RFC3339Nano)
			}
		}
	}
	fields = append(fields, columns...)
	slices.Sort(fields)
	return strings.Join(slices.Compact(fields), ",")
}
