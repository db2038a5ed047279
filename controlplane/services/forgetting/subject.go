package forgetting

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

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
func (s *subject) inAnnotation(line []byte) (verdict, error) {
	var a annotation.Annotation
	if json.Unmarshal(line, &a) == nil && s.In(&a) {
		return theirs, nil
	}
	return other, nil
}

func (s *subject) inText(text string) bool { return pii.HasWord(text, s.values) }

func isBlank(line []byte) bool { return len(bytes.TrimSpace(line)) == 0 }
