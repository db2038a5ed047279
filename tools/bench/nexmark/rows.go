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

// Same returns how many rows the files below a folder have, or an error if those below another have other ones. Their order
// does not count, nor does the way in which numbers and times are written.
func Same(dir, other string) (int, error) {
	got, err1 := rowsBelow(dir)
	want, err2 := rowsBelow(other)
	if err := errors.Join(err1, err2); err != nil {
		return 0, err
	}
	if len(got) == 0 && len(want) == 0 {
		return 0, fmt.Errorf("%s and %s have no rows", dir, other)
	}
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}
	if at == len(got) && at == len(want) {
		return at, nil
	}
	return 0, fmt.Errorf("%s has %d rows and %s has %d; the first that differ are\n%s\nand\n%s", dir, len(got), other, len(want),
		append(got, "none")[at], append(want, "none")[at])
}

// rowsBelow returns the sorted rows of all files that are not hidden.
func rowsBelow(dir string) (rows []string, err error) {
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.ContainsAny(d.Name()[:1], "._") {
			return err
		}
		var columns []string
		for folder := range strings.SplitSeq(name, "/") {
			if column, escaped, ok := strings.Cut(folder, "="); ok {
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
				return errors.Join(fmt.Errorf("%s has the line %q", file.Name(), lines.Bytes()), file.Close())
			}
			rows = append(rows, canonical(lines.Bytes(), columns))
		}
		return errors.Join(lines.Err(), file.Close())
	})
	slices.Sort(rows)
	return rows, err
}

// canonical returns the sorted fields of a row, with the columns that its folders name. No text of the events has a comma.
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
