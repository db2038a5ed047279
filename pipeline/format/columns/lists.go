package columns

import (
	"bytes"
	"encoding/json"

	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/sdk"
)

// ListReader parses lists and JSON values, which frames store as text. The zero value is ready to use. Reuse one
// ListReader for many values, because its scanner is large.
type ListReader struct {
	scanner *jsonl.Scanner
	slab    sdk.Slab
}

// parse validates b as a list of elem, or as any JSON value if elem is "", and returns it in compact form.
func (r *ListReader) parse(b []byte, elem string) (string, error) {
	if elem == "" && string(bytes.TrimSpace(b)) == "null" { // the scanner would treat this as a missing value
		return "null", nil
	}
	if r.scanner == nil {
		r.scanner = jsonl.NewScanner(nil)
	}
	return r.scanner.Parse(b, &r.slab, elem)
}

// Unquoted decodes a JSON string.
func Unquoted(quoted []byte) (text string, err error) {
	err = json.Unmarshal(quoted, &text)
	return text, err
}
