package paths

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/exceptions"
)

// excused replaces a fault that is on the list of exceptions.
type excused struct {
	fault     error
	exception exceptions.Exception
}

func (x excused) Error() string { return "excused: " + x.fault.Error() }

func symptomOf(err error) symptom {
	if f, ok := errors.AsType[*fault](err); ok {
		return f.symptom
	}
	return ""
}

// excuse accepts a refusal to guess. A warning is enough only if the file itself declares that the values are text.
func (j job) excuse(e *env, err error) error {
	if symptomOf(err) == wrongValue && j.collectsJSONNull() {
		return excused{err, exceptions.JSONText}
	}
	if !j.column.spelled || symptomOf(err) == "" {
		return err
	}
	isJSON := j.source == jsonLines || j.source == jsonArray
	declaredText := j.source == workbook || isJSON && strings.HasPrefix(toJSON(j.column.typ, j.column.values[0]), `"`)
	if symptomOf(err) == refused || declaredText && e.warnings != "" {
		return excused{err, exceptions.ReportedGuess}
	}
	return err
}

func (j job) collectsJSONNull() bool {
	return j.probe.name == "collect" && slices.ContainsFunc(j.input.Rows, func(r row) bool { return r.V != nil && !isNotJSONNull(j.input.Type, r.V) })
}

// misfitMessage matches the errors for rows that contradict a sample.
var misfitMessage = regexp.MustCompile(`inferred|sampled`)

func excuseBeyondSample(err error) error {
	if symptomOf(err) == failed && misfitMessage.MatchString(err.Error()) {
		return excused{err, exceptions.BeyondSample}
	}
	return err
}
