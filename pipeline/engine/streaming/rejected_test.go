package streaming

import (
	"errors"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/planner"
)

func TestOnlyADeleteWithItsInsertIsCancelled(t *testing.T) {
	source := &plan.Block{Flow: &plan.Flow{Changelog: true, Changes: &plan.Changes{Operation: "op"}}}
	rejected := errors.New("rejected")
	for _, tt := range []struct {
		operations string
		inStep     bool
		want       error
	}{
		{"insert", false, rejected},
		{"insert delete", false, nil},
		{"delete insert", false, nil},
		{"delete", false, rejected},
		{"insert delete delete", false, rejected},
		{"delete", true, nil},
	} {
		s := &Runner{byName: map[string]*block{"t": {Block: &planner.Block{Block: source}, cancelsFailures: true}}}
		for op := range strings.FieldsSeq(tt.operations) {
			if !s.HoldFailure("b", "t", []byte(`{"n":1,"op":"`+op+`"}`), tt.inStep && op == "delete", rejected) {
				t.Fatalf("%v: the %s was not held", tt, op)
			}
		}
		if err := s.checkHeld(true); !errors.Is(err, tt.want) {
			t.Errorf("%v: got %v", tt, err)
		}
	}
}
