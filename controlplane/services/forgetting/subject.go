package forgetting

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/annotations"
	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pii"
)

// subject is who is forgotten.
type subject struct {
	annotations.Subject
	values  []string // in lower case
	columns []string
}

func subjectOf(req *v1.ForgetRequest) (*subject, error) {
	s := &subject{columns: req.GetColumns()}
	for _, value := range req.GetValues() {
		if value = strings.TrimSpace(value); value == "" || strings.Contains(value, "\x00") {
			return nil, errs.E(errs.Invalid, op, "a value is empty, or holds a NUL").WithField("values")
		}
		s.values, s.Names = append(s.values, strings.ToLower(value)), append(s.Names, pii.Subject(value))
		for _, column := range s.columns {
			s.Keys = append(s.Keys, annotation.KeyPart(column, value))
		}
	}
	if reference := strings.ToLower(req.GetReference()); s.inText(reference) {
		return nil, errs.E(errs.Invalid, op, "the reference holds a value of the subject, and would keep it on record").WithField("reference").
			WithHint("name the request instead, for example by the number of its ticket")
	}
	return s, nil
}

// cached returns the names by which the cache of answers knows the subject.
func (s *subject) cached() []string {
	names := slices.Clone(s.Names)
	for _, key := range s.Keys {
		names = append(names, pii.Subject(key))
	}
	return names
}

// inAnnotation judges a line of a run's annotations.
func (s *subject) inAnnotation(line []byte) (bool, error) {
	var a annotation.Annotation
	return json.Unmarshal(line, &a) == nil && s.In(&a), nil
}

// inDeadLetter judges an unsealed line of a dead-letter file. A rejected row may have no columns that could be read, so
// the value counts wherever it stands as a whole word, unless the row is a JSON object with the columns that were named.
func (s *subject) inDeadLetter(line []byte) (bool, error) {
	var row struct {
		Error, Original string
		Bytes           []byte `json:"original_base64"`
	}
	if err := json.Unmarshal(line, &row); err != nil {
		return false, errs.E(errs.Corrupt, "read a dead letter", "%w", err)
	}
	var latin1 strings.Builder // which is the encoding of most files that are not UTF-8
	for _, b := range row.Bytes {
		latin1.WriteRune(rune(b))
	}
	texts := []string{row.Error, row.Original, string(row.Bytes), latin1.String(), strings.ReplaceAll(row.Original, `""`, `"`)}
	var object map[string]any
	decoder := json.NewDecoder(strings.NewReader(row.Original))
	if decoder.UseNumber(); decoder.Decode(&object) == nil {
		var named []string
		for column, value := range object {
			if slices.Contains(s.columns, column) {
				named = appendTexts(named, value)
			}
		}
		if texts = appendTexts(texts, object); named != nil {
			texts = named
		}
	}
	return slices.ContainsFunc(texts, func(text string) bool { return s.inText(strings.ToLower(text)) }), nil
}

// appendTexts appends the strings and numbers in a value of JSON.
func appendTexts(texts []string, value any) []string {
	switch v := value.(type) {
	case string:
		texts = append(texts, v)
	case json.Number:
		texts = append(texts, v.String())
	case []any:
		for _, element := range v {
			texts = appendTexts(texts, element)
		}
	case map[string]any:
		for _, member := range v {
			texts = appendTexts(texts, member)
		}
	}
	return texts
}

// inText reports whether a text in lower case has a value that no letter or digit touches.
func (s *subject) inText(text string) bool {
	inWord := func(r rune, _ int) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for _, value := range s.values {
		for from := 0; ; from++ {
			at := strings.Index(text[from:], value)
			if at < 0 {
				break
			}
			if from += at; !inWord(utf8.DecodeLastRuneInString(text[:from])) && !inWord(utf8.DecodeRuneInString(text[from+len(value):])) {
				return true
			}
		}
	}
	return false
}

func isBlank(line []byte) bool { return len(bytes.TrimSpace(line)) == 0 }
