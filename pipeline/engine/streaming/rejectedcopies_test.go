package streaming

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/planner"
)

func TestRejectedDeleteIsHeldIfABranchHasTheRow(t *testing.T) {
	type change struct{ op, rejectedBy string }
	for name, tt := range map[string]struct {
		changes  []change
		wantHeld bool
	}{
		"never stored":         {[]change{{opInsert, "b"}, {opDelete, "b"}}, false},
		"stored before":        {[]change{{opInsert, ""}, {opUpdate, "b"}, {opDelete, "b"}}, true},
		"stored by one branch": {[]change{{opInsert, "b"}, {opUpdate, "a"}, {opUpdate, "a b"}, {opDelete, "b"}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			copied := &copiedChanges{
				source: "t", operation: "op", identity: []string{"id"},
				inIdentity: map[string]bool{}, rejected: map[digest]error{}, earlier: map[digest][]byte{},
			}
			source := &plan.Block{Flow: &plan.Flow{Changes: &plan.Changes{Operation: "op"}}}
			s := &Runner{byName: map[string]*block{"t": {Block: &planner.Block{Block: source}, cancelsFailures: true, copied: copied}}}
			round := func(line []byte, rejectedBy string) {
				copied.round = [][]byte{line}
				for branch := range strings.FieldsSeq(rejectedBy) {
					s.HoldFailure(branch, "t", line, false, errors.New("rejected"))
				}
				copied.afterRound(&s.held)
			}
			for version, c := range tt.changes {
				round(fmt.Appendf(nil, `{"id":1,"version":%d,"op":%q}`+"\n", version, c.op), c.rejectedBy)
				for copied.hasRepeats() {
					round(copied.nextRepeat(), c.rejectedBy)
				}
			}
			err := s.checkHeld(true)
			if held := err != nil && strings.Contains(err.Error(), incompleteDelete); held != tt.wantHeld {
				t.Errorf("held = %v, want %v; error: %v", held, tt.wantHeld, err)
			}
		})
	}
}
