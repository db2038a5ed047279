package push

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"
)

// toLines converts a request's body to JSON lines. The body is a sequence of JSON objects, or one array of them.
func toLines(body []byte) (lines []byte, rows int32, err error) {
	if !utf8.Valid(body) {
		return nil, 0, errors.New("the body is not UTF-8")
	}
	in := json.NewDecoder(bytes.NewReader(body))
	isArray := bytes.HasPrefix(bytes.TrimSpace(body), []byte("["))
	if isArray {
		if _, err := in.Token(); err != nil || !json.Valid(body) {
			return nil, 0, errors.New("the body is not a valid JSON array")
		}
	}
	out := bytes.NewBuffer(make([]byte, 0, len(body)+1))
	var row json.RawMessage
	for !isArray || in.More() {
		err := in.Decode(&row)
		if errors.Is(err, io.EOF) {
			break
		}
		rows++
		if err == nil {
			err = json.Compact(out, row)
		}
		if err != nil {
			return nil, 0, fmt.Errorf("row %d is not valid JSON: %w", rows, err)
		}
		if row[0] != '{' {
			return nil, 0, fmt.Errorf("row %d is not a JSON object", rows)
		}
		out.WriteByte('\n')
	}
	return out.Bytes(), rows, nil
}
