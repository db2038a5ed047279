package annotations

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pii"
)

// rowID is an annotation's batch, and its line there from 1. Later batches have smaller numbers.
type rowID struct{ batch, line int64 }

func (id rowID) String() string {
	return strconv.FormatInt(id.batch, 36) + "-" + strconv.FormatInt(id.line, 10)
}

func (id rowID) follows(other rowID) bool {
	return cmp.Or(cmp.Compare(id.batch, other.batch), cmp.Compare(id.line, other.line)) > 0
}

func parseID(field, text string) (id rowID, err error) {
	batch, line, _ := strings.Cut(text, "-")
	var batchErr error
	id.batch, batchErr = strconv.ParseInt(batch, 36, 64)
	if id.line, err = strconv.ParseInt(line, 10, 64); cmp.Or(batchErr, err) != nil || id.batch <= 0 || id.line <= 0 {
		return id, errs.E(errs.Invalid, "", "%.80q is not the id of an annotation", text).WithField(field).WithHint("`runink annotations` shows the ids")
	}
	return id, nil
}

// row is a stored annotation.
type row struct {
	annotation.Annotation
	of   *batch
	line int64
}

// unreadable is the type of what stands for a line that is no annotation. A Go step can write any bytes to its output, and
// such a line must neither vanish nor stop the queries of other herds.
const unreadable = "unreadable"

// parseRow reads a line of a batch into what both stores can hold: PostgreSQL has microseconds, and no NUL in a text.
func parseRow(of *batch, line int64, text []byte) *row {
	r := &row{of: of, line: line}
	err := json.Unmarshal(bytes.ToValidUTF8(text, []byte("\uFFFD")), &r.Annotation)
	if err = cmp.Or(err, r.Check()); err == nil && r.Time.Year() < 1970 {
		err = errors.New("timestamp is before 1970")
	}
	if err != nil {
		why := fmt.Appendf(nil, `"line %d of the step's annotations is not valid"`, line)
		r.Annotation = annotation.Annotation{Type: unreadable, Value: why, Time: of.Time, Ref: annotation.Ref{Kind: annotation.OnRun}}
	}
	r.Time = r.Time.Truncate(time.Microsecond).UTC()
	for _, s := range []*string{&r.Type, &r.SourceModel, &r.ConfidenceOrigin, &r.Prompt, &r.Step, &r.Ref.Dataset, &r.Ref.Column, &r.Ref.Record, &r.Masked.Record} {
		*s = withoutNUL(*s)
	}
	for i, s := range r.Subjects {
		r.Subjects[i] = withoutNUL(s)
	}
	return r
}

func withoutNUL(s string) string { return strings.ReplaceAll(s, "\x00", "%00") }

func (r *row) id() rowID { return rowID{r.of.ID, r.line} }

// api leaves the subjects out, because they would let a viewer confirm a guess of personal data.
func (r *row) api() *v1.Annotation {
	return &v1.Annotation{
		Id: r.id().String(), Herd: r.of.Herd, Run: r.of.Run, Pipeline: r.of.Pipeline, Author: r.of.Author, Step: r.Step,
		AnnotationType: r.Type, AnnotationValue: string(r.Value), SourceModel: r.SourceModel, PromptReference: r.Prompt,
		ConfidenceScore: r.Confidence, ConfidenceOrigin: r.ConfidenceOrigin, Timestamp: timestamppb.New(r.Time),
		AnnotatedDataRef: &v1.AnnotatedData{Kind: string(r.Ref.Kind), Dataset: r.Ref.Dataset, Column: r.Ref.Column, Record: r.Ref.Record},
	}
}

func refOf(ref *v1.AnnotatedData) annotation.Ref {
	return annotation.Ref{Kind: annotation.Kind(ref.GetKind()), Dataset: ref.GetDataset(), Column: ref.GetColumn(), Record: ref.GetRecord()}
}

// fromAPI checks an annotation that a caller adds, and fills in the defaults.
func fromAPI(given *v1.Annotation, run string, now time.Time) (*annotation.Annotation, error) {
	a := &annotation.Annotation{
		Type: given.GetAnnotationType(), Value: json.RawMessage(given.GetAnnotationValue()), SourceModel: given.GetSourceModel(),
		Confidence: given.ConfidenceScore, ConfidenceOrigin: given.GetConfidenceOrigin(), Prompt: given.GetPromptReference(),
		Time: now, Ref: refOf(given.GetAnnotatedDataRef()),
	}
	if a.Confidence != nil {
		a.ConfidenceOrigin = cmp.Or(a.ConfidenceOrigin, annotation.Stated)
	}
	if t := given.GetTimestamp(); t != nil {
		if a.Time = t.AsTime(); !t.IsValid() || t.Seconds < 0 {
			return nil, errors.New("timestamp is not between the years 1970 and 9999")
		}
	}
	if a.Ref.Kind == annotation.OnRun && run == "" {
		return nil, errors.New("an annotation of a run needs the request's field run")
	}
	// No contract says which of the key's columns are personal. A number is left out, because many datasets count from 1.
	for _, value := range a.Ref.KeyValues() {
		if strings.Trim(value, "0123456789") != "" {
			a.Subjects = append(a.Subjects, pii.Subject(value))
		}
	}
	return a, a.Check()
}
