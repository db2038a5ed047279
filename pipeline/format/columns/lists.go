package columns

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"strings"

	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/sdk"
)

// ListReader reads the lists and the JSON of frames, which hold them as text. The zero value is ready.
// Use one for many values: its scanner is large.
type ListReader struct {
	scanner *jsonl.Scanner
	slab    sdk.Slab
}

// parse returns a list of elem without spaces, or any JSON value if elem is "".
func (r *ListReader) parse(b []byte, elem string) (string, error) {
	if elem == "" && string(bytes.TrimSpace(b)) == "null" { // which the scanner takes for a missing value
		return "null", nil
	}
	if r.scanner == nil {
		r.scanner = jsonl.NewScanner(nil)
	}
	return r.scanner.Parse(b, &r.slab, elem)
}

// Each calls f for each element of a list: with its text, or with the number that Values.N would have for it.
// No bytes are an empty list, of a Go step that set nothing.
func (r *ListReader) Each(b []byte, elem string, f func(n uint64, text string)) error {
	if len(b) == 0 {
		return nil
	}
	list, err := r.parse(b, elem)
	for rest := strings.TrimPrefix(list, "["); len(rest) > 1 && err == nil; {
		end := elementEnd(rest)
		switch element := rest[:end]; elem {
		case "int64":
			var n int64
			n, err = strconv.ParseInt(element, 10, 64)
			f(uint64(n), "")
		case "float64":
			var x float64
			x, err = strconv.ParseFloat(element, 64)
			f(math.Float64bits(x), "")
		case "bool":
			f(datumOf(element == "true").n, "")
		default:
			text := element[1 : end-1]
			if strings.Contains(text, `\`) {
				text, err = Unquoted([]byte(element))
			}
			f(0, text)
		}
		rest = rest[end+1:]
	}
	return err
}

// Unquoted returns the text of a string of JSON.
func Unquoted(quoted []byte) (text string, err error) {
	err = json.Unmarshal(quoted, &text)
	return text, err
}

// elementEnd returns the length of the element with which the rest of a parsed list begins.
func elementEnd(rest string) int {
	if rest[0] != '"' {
		return strings.IndexAny(rest, ",]")
	}
	at := 1
	for ; rest[at] != '"'; at++ {
		if rest[at] == '\\' {
			at++
		}
	}
	return at + 1
}
