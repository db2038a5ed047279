package paths

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/values"
)

// symptom says how a case failed.
type symptom string

const (
	refused    symptom = "refused"  // the pipeline does not compile
	failed     symptom = "failed"   // the run fails
	rejected   symptom = "rejected" // a row is rejected
	unreadable symptom = "unreadable"
	wrongValue symptom = "wrong value"
	wrongType  symptom = "wrong type"
)

// fault is a bug in Runink. Every other error is a problem of the generator or the machine.
type fault struct {
	symptom symptom
	cause   error
}

func (f *fault) Error() string { return string(f.symptom) + ": " + f.cause.Error() }
func (f *fault) Unwrap() error { return f.cause }

func faultf(s symptom, format string, args ...any) error {
	return &fault{s, fmt.Errorf(format, args...)}
}

// anyWidth erases the sizes that a store without exact types cannot declare.
var anyWidth = map[string]string{"integer": "BIGINT", "float": "DOUBLE", "decimal": "DECIMAL", "timestamp_ns": "TIMESTAMP"}

// compare returns a fault unless two tables have the same rows and type. Values come first, so that a known wrong
// type does not hide them.
func (db *oracle) compare(got, want table, ignoreWidth bool) error {
	typeFault := faultf(wrongType, "got %s, want %s", got.Type.SQL, want.Type.SQL)
	if got.Type.nested() != want.Type.nested() {
		return typeFault
	}
	if len(got.Rows) != len(want.Rows) {
		return faultf(wrongValue, "got %d rows, want %d", len(got.Rows), len(want.Rows))
	}
	for i, w := range want.Rows {
		g := got.Rows[i]
		same, err := db.same(want.Type, g.V, w.V)
		if err != nil {
			return err
		}
		if !same || g.ID != w.ID {
			return faultf(wrongValue, "got row %v of %s, want %v of %s", g, got.Type.SQL, w, want.Type.SQL)
		}
	}
	if got.Type.SQL == want.Type.SQL || ignoreWidth && got.Type.replace(anyWidth).SQL == want.Type.replace(anyWidth).SQL {
		return nil
	}
	return typeFault
}

func (t table) sortByID() {
	slices.SortStableFunc(t.Rows, func(a, b row) int { return cmp.Compare(a.ID, b.ID) })
}

func (db *oracle) same(t *dataType, got, want *value) (bool, error) {
	switch {
	case got == nil || want == nil:
		return got == want, nil
	case !t.nested():
		return db.sameScalar(t, got.Text, want.Text)
	case len(got.Parts) != len(want.Parts):
		return false, nil
	}
	for i := range want.Parts {
		if same, err := db.same(t.part(i), got.Parts[i], want.Parts[i]); !same || err != nil {
			return false, err
		}
	}
	return true, nil
}

var (
	zoneSuffix  = regexp.MustCompile(`:.*(Z|[+-][\d:]+)$`)
	isoInterval = regexp.MustCompile(`^P(?:(.+)Y)?(?:([^T]+)M)?(?:(.+)D)?(?:T(?:(.+)H)?(?:(.+)M)?(?:(.+)S)?)?$`)
)

// sameScalar compares any program's text with DuckDB's. It avoids the casts that would round or drop a part.
func (db *oracle) sameScalar(t *dataType, got, want string) (bool, error) {
	switch {
	case got == want:
		return true, nil
	case t.is("text", "binary", "enum", "date"):
		return false, nil
	case t.is("integer", "decimal"):
		a, okA := new(big.Rat).SetString(got)
		b, okB := new(big.Rat).SetString(want)
		return okA && okB && a.Cmp(b) == 0, nil
	case t.is("json"):
		return sameJSON(got, want), nil
	case t.is("timestamp") && zoneSuffix.MatchString(got) != zoneSuffix.MatchString(want):
		return false, nil
	case t.is("interval"):
		got = withUnitNames(got)
	}
	printed, err := db.reprint(t, got)
	return values.Equal(t.SQL, printed, &want), err
}

// withUnitNames rewrites an interval in ISO 8601, which DuckDB cannot parse.
func withUnitNames(interval string) string {
	match := isoInterval.FindStringSubmatch(interval)
	if match == nil {
		return interval
	}
	var words []string
	for i, unit := range []string{"years", "months", "days", "hours", "minutes", "seconds"} {
		words = append(words, cmp.Or(match[i+1], "0"), unit)
	}
	return strings.Join(words, " ")
}

func sameJSON(a, b string) bool {
	var documents [2]any
	for i, text := range []string{a, b} {
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		if decoder.Decode(&documents[i]) != nil {
			return false
		}
	}
	return reflect.DeepEqual(documents[0], documents[1])
}
