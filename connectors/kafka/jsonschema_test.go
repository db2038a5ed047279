package kafka

import (
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
)

// A null must match exactly one alternative of oneOf.
func TestNullableInJSONSchema(t *testing.T) {
	got, err := jsonSchema("t", []plan.Field{{Name: "a", Type: "json", Nullable: true}, {Name: "b", Type: "bool", Nullable: true}})
	const want = `"properties":{"a":{},"b":{"oneOf":[{"type":"null"},{"type":"boolean"}]}},"required":[]`
	if err != nil || !strings.Contains(string(got), want) {
		t.Errorf("jsonSchema() = %s, %v; want it to contain %s", got, err, want)
	}
}
