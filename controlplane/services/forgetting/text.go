package forgetting

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"html"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/lazyregexp"
)

// erasedText takes the place of a value in a text that is kept.
const erasedText = "[erased]"

// verdict is the result of searching bytes whose columns are unknown.
type verdict int

const (
	absent     verdict = iota
	unreadable         // they are not text, so the subject may be there
	present
)

var escape = lazyregexp.New(`\\u[[:xdigit:]]{4}|\\.|%[[:xdigit:]]{2}|''|""|&#?\w+;`)

// unescape removes the escapes of JSON, SQL, CSV, XML and URIs.
func unescape(text string) string {
	return escape().ReplaceAllStringFunc(text, func(code string) string {
		switch code[0] {
		case '&':
			return html.UnescapeString(code)
		case '%':
			code = `\x` + code[1:]
		}
		if plain, err := strconv.Unquote(`"` + code + `"`); err == nil && code[0] == '\\' {
			return plain
		}
		return code[1:]
	})
}

// mentions reports whether a text has one of the values, even as part of a name or with escapes.
func mentions(values pii.Subjects, text string) bool {
	return values.Find(text) != pii.NoMatch || strings.ContainsAny(text, `\%'"&`) && values.Find(unescape(text)) != pii.NoMatch
}

// redact removes the subject from a text.
func (s *subject) redact(text string) string {
	if text = s.inTexts.Replace(text, erasedText); mentions(s.inTexts, text) {
		return erasedText
	}
	return text
}

// searchText stops at the first line that is not text, or that has one of the values.
func searchText(r io.Reader, values pii.Subjects) (verdict, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, deadletter.MaxLine)
	for lines.Scan() {
		switch line := lines.Bytes(); {
		case !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0:
			return unreadable, nil
		case mentions(values, string(line)):
			return present, nil
		}
	}
	if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
		return unreadable, nil
	} else if err != nil {
		return unreadable, err
	}
	return absent, nil
}

// editStrings calls edit for each string in a JSON document, with the names of the members that contain it, outermost
// first. It returns the document with the results, or nil if they change nothing.
func editStrings(document []byte, edit func(path []string, text string) string) ([]byte, error) {
	isChanged := false
	var visit func(path []string, value any) any
	visit = func(path []string, value any) any {
		switch v := value.(type) {
		case string:
			edited := edit(path, v)
			isChanged = isChanged || edited != v
			return edited
		case []any:
			for i := range v {
				v[i] = visit(path, v[i])
			}
		case map[string]any:
			for name := range v {
				v[name] = visit(append(path, name), v[name])
			}
		}
		return value
	}
	var root map[string]any
	decoder := json.NewDecoder(bytes.NewReader(document))
	decoder.UseNumber()
	if err := decoder.Decode(&root); err != nil {
		return nil, err
	}
	if visit(nil, root); !isChanged {
		return nil, nil
	}
	return json.Marshal(root)
}
