package runs

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
)

// TestAcknowledgementsAreNamedUntilForgotten: whatever the agent says, and in whatever order,
// a session names each exit it acknowledged until the agent said that it has forgotten it, but
// for the oldest of too many.
func TestAcknowledgementsAreNamedUntilForgotten(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := &session{recorded: map[lifecycle.AttemptKey]bool{}}
		forgotten := 0
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			if rapid.Bool().Draw(t, "acknowledge") {
				for range rapid.IntRange(0, 50).Draw(t, "exits") {
					k := lifecycle.AttemptKey{Run: fmt.Sprint(s.ackedTo)}
					s.acked, s.recorded[k] = append(s.acked, k), true
					s.ackedTo++
				}
			} else {
				to := rapid.IntRange(0, int(s.ackedTo)+3).Draw(t, "to")
				s.forgotten(uint64(to))
				if to <= int(s.ackedTo) {
					forgotten = max(forgotten, to)
				}
			}
			if len(s.acked) != int(s.ackedTo)-forgotten || len(s.recorded) != len(s.acked) {
				t.Fatalf("%d are named, %d known, of %d with %d forgotten", len(s.acked), len(s.recorded), s.ackedTo, forgotten)
			}
			for i, k := range s.acked {
				if k.Run != fmt.Sprint(forgotten+i) || !s.recorded[k] {
					t.Fatalf("the %d. named is %v, %d are forgotten", i, k, forgotten)
				}
			}
		}
	})
}

// TestNeighboursTellWhatConcernsWhom: a placement, which moves a node's next address, is
// nobody's news; a drain is the node's, and where it is reached that of the others.
func TestNeighboursTellWhatConcernsWhom(t *testing.T) {
	n := neighbours{}
	for _, c := range []struct {
		name         string
		state        string
		self, others bool
	}{
		{"first", `{"state":"ready"}`, true, true},
		{"placement", `{"state":"ready","next_address":5}`, false, false},
		{"drain", `{"state":"ready","next_address":5,"draining":true}`, true, false},
		{"address", `{"state":"ready","draining":true,"addresses":["192.0.2.1"]}`, false, true},
		{"key", `{"state":"ready","addresses":["192.0.2.1"],"wireguard_key":"AAAA"}`, true, true},
		{"lost", `{"state":"lost","addresses":["192.0.2.1"],"wireguard_key":"AAAA"}`, false, false},
		{"damaged", `{`, true, true},
		{"mended", `{"state":"lost","addresses":["192.0.2.1"],"wireguard_key":"AAAA"}`, true, true},
	} {
		if self, others := n.changed("n1", barn.Event{Value: barn.Value{Data: []byte(c.state)}}); self != c.self || others != c.others {
			t.Errorf("%s: itself %t, others %t", c.name, self, others)
		}
	}
	if self, others := n.changed("n1", barn.Event{Deleted: true}); !self || !others {
		t.Error("a node that goes concerns all")
	}
}
