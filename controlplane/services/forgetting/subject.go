package forgetting

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/annotations"
	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/errs"
)

// A short value, such as a key, occurs in most texts by chance. These are the lengths in bytes from which a value counts
// as a word in a text that is redacted, and in one that only a user can change.
const (
	minLengthToRedact = 4
	minLengthToReport = 6
)

// subject identifies the person whose data is erased.
type subject struct {
	annotations.Subject // without names and keys if the erasure is repeated
	values              pii.Subjects
	columns             []string

	inTexts, inNames pii.Subjects // the values with minLengthToRedact and minLengthToReport
}

func newSubject(values pii.Subjects, columns []string) *subject {
	return &subject{values: values, columns: columns, inTexts: values.AtLeast(minLengthToRedact), inNames: values.AtLeast(minLengthToReport)}
}

// subjectOf returns the subject of a request, with digests under the given key.
func subjectOf(req *v1.ForgetRequest, key []byte) (*subject, error) {
	var known annotations.Subject
	for _, value := range req.GetValues() {
		value = strings.TrimSpace(value)
		if value == "" || strings.Contains(value, "\x00") {
			return nil, errs.E(errs.Invalid, op, "a value is empty or contains a NUL byte").WithField("values")
		}
		known.Names = append(known.Names, pii.Subject(value))
		for _, column := range req.GetColumns() {
			known.Keys = append(known.Keys, annotation.KeyPart(column, value))
		}
	}
	s := newSubject(pii.NewSubjects(key, slices.Concat(req.GetValues(), known.Keys)...), req.GetColumns())
	s.Subject = known
	if s.inText(req.GetReference()) {
		return nil, errs.E(errs.Invalid, op, "the reference contains one of the subject's values, which would then stay on record").WithField("reference").
			WithHint("use a reference that identifies the request instead, such as a ticket number")
	}
	return s, nil
}

// cacheNames returns the names under which the LLM answer cache indexes the subject.
func (s *subject) cacheNames() []string {
	names := slices.Clone(s.Names)
	for _, key := range s.Keys {
		names = append(names, pii.Subject(key))
	}
	return names
}

// matchAnnotation matches a line of a run's annotations against the subject.
func (s *subject) matchAnnotation(line []byte) (matchKind, error) {
	var a annotation.Annotation
	if json.Unmarshal(line, &a) == nil && s.Matches(&a) {
		return columnMatch, nil
	}
	return noMatch, nil
}

func (s *subject) inText(text string) bool { return s.values.Find(text) != pii.NoMatch }

func isBlank(line []byte) bool { return len(bytes.TrimSpace(line)) == 0 }
