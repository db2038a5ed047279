package runs

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
)

// For any sequence of confirmations, a session repeats each acknowledged exit until the agent confirms that it has
// forgotten the slice.
func TestAcknowledgementsRepeatUntilForgotten(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &session{ackedSet: map[lifecycle.AttemptKey]bool{}}
		forgotten := 0
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			if rapid.Bool().Draw(t, "acknowledge") {
				for range rapid.IntRange(0, 50).Draw(t, "exits") {
					k := lifecycle.AttemptKey{Run: fmt.Sprint(s.ackedTo)}
					s.acked, s.ackedSet[k] = append(s.acked, k), true
					s.ackedTo++
				}
			} else {
				confirmedTo := rapid.IntRange(0, int(s.ackedTo)+3).Draw(t, "to")
				s.handleForgotten(uint64(confirmedTo))
				if confirmedTo <= int(s.ackedTo) {
					forgotten = max(forgotten, confirmedTo)
				}
			}
			if len(s.acked) != int(s.ackedTo)-forgotten || len(s.ackedSet) != len(s.acked) {
				t.Fatalf("len(acked) = %d, len(ackedSet) = %d; want both to be %d acknowledged - %d forgotten", len(s.acked), len(s.ackedSet), s.ackedTo, forgotten)
			}
			for i, k := range s.acked {
				if k.Run != fmt.Sprint(forgotten+i) || !s.ackedSet[k] {
					t.Fatalf("acked[%d] = %v after %d were forgotten, want run %d, also in ackedSet", i, k, forgotten, forgotten+i)
				}
			}
		}
	})
}

// A placement only advances a node's next address, so it affects no desired state. A drain affects the node's own
// desired state, and a change of address affects the desired states of its peers.
func TestNodeSummariesUpdate(t *testing.T) {
	n := nodeSummaries{}
	for _, c := range []struct {
		name                      string
		state                     string
		affectsSelf, affectsPeers bool
	}{
		{"first", `{"state":"ready"}`, true, true},
		{"placement", `{"state":"ready","next_address":5}`, false, false},
		{"drain", `{"state":"ready","next_address":5,"draining":true}`, true, false},
		{"address", `{"state":"ready","draining":true,"addresses":["192.0.2.1"]}`, false, true},
		{"key", `{"state":"ready","addresses":["192.0.2.1"],"wireguard_key":"AAAA"}`, true, true},
		{"lost", `{"state":"lost","addresses":["192.0.2.1"],"wireguard_key":"AAAA"}`, false, false},
		{"submit host", `{"addresses":["192.0.2.1"],"wireguard_key":"AAAA","labels":{"submit-host":"true"}}`, true, true},
		{"corrupt", `{`, true, true},
		{"repaired", `{"state":"lost","addresses":["192.0.2.1"],"wireguard_key":"AAAA"}`, true, true},
	} {
		if affectsSelf, affectsPeers := n.update("n1", barn.Event{Value: barn.Value{Data: []byte(c.state)}}); affectsSelf != c.affectsSelf || affectsPeers != c.affectsPeers {
			t.Errorf("%s: update = %t, %t; want %t, %t", c.name, affectsSelf, affectsPeers, c.affectsSelf, c.affectsPeers)
		}
	}
	if affectsSelf, affectsPeers := n.update("n1", barn.Event{Deleted: true}); !affectsSelf || !affectsPeers {
		t.Error("deleting a node must affect all desired states")
	}
}
