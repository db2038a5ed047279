package text

import (
	"bytes"
	"errors"
)

// errBool is the error for text that is not a boolean.
var errBool = errors.New("not a boolean such as true, yes or 1")

// Bool parses a boolean as spreadsheets, databases and other programs write it: true, t, yes, y, 1 and their
// opposites, in any letter case. It also accepts 1.0 and 0.0, which pandas writes if a column has missing values.
func Bool(b []byte) (bool, error) {
	b = bytes.TrimSpace(b)
	if len(b) <= len("false") {
		var low [len("false")]byte
		for i, c := range b {
			if 'A' <= c && c <= 'Z' {
				c += 'a' - 'A'
			}
			low[i] = c
		}
		switch string(low[:len(b)]) {
		case "true", "t", "yes", "y", "1", "1.0":
			return true, nil
		case "false", "f", "no", "n", "0", "0.0":
			return false, nil
		}
	}
	return false, errBool
}
