package model

import (
	"fmt"
	"slices"
	"testing"

	"github.com/runink/runink/controlplane/barn"
)

// TestSpecCacheReturnsWhatStandsThere: one run's spec is decoded once, what replaced it is
// seen, and the cache stays small however many runs there are.
func TestSpecCacheReturnsWhatStandsThere(t *testing.T) {
	c, r := &Cache{}, table{}
	put := func(run, name string) { r[SpecPrefix+run] = fmt.Appendf(nil, `{"id":%q,"name":%q}`, run, name) }
	put("a", "first")
	one, err := c.Spec(r, "a")
	if err != nil || one.Name != "first" {
		t.Fatal(one, err)
	}
	if again, err := c.Spec(r, "a"); err != nil || again != one {
		t.Errorf("decoded again: %v, %v", again, err)
	}
	put("a", "second") // a snapshot that came from elsewhere, say
	if s, err := c.Spec(r, "a"); err != nil || s.Name != "second" {
		t.Error(s, err)
	}
	for i := range 5 * maxMemo {
		put(fmt.Sprint(i), "x")
		if _, err := c.Spec(r, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
		if len(c.Specs.new)+len(c.Specs.last) > 2*maxMemo {
			t.Fatalf("%d are kept", len(c.Specs.new)+len(c.Specs.last))
		}
	}
	if _, err := c.Spec(r, "unknown"); err == nil {
		t.Error("a spec of no run")
	}
	r[SpecPrefix+"damaged"] = nil
	if _, err := c.Spec(r, "damaged"); err == nil {
		t.Error("a damaged spec")
	}
}

// Where attempts were is remembered, within a bound; who reads one that is forgotten goes on with
// the oldest after it that is not.
func TestFormerAttempts(t *testing.T) {
	s := SliceState{Region: 2, Epoch: 1, Phase: SlicePending}
	if next := s.Again(2); len(next.Former) != 0 || next.Epoch != 2 || next.Region != 2 || next.Phase != SlicePending {
		t.Errorf("after an attempt without a place: %+v", next)
	}
	for epoch := uint64(1); epoch < 2*keepFormer; epoch++ {
		s.Node = "n1"
		s = s.Again(epoch + 1)
	}
	if len(s.Former) != keepFormer || s.Former[0].Epoch != keepFormer || s.Epoch != 2*keepFormer {
		t.Fatalf("%d former attempts from %d on, now %d", len(s.Former), s.Former[0].Epoch, s.Epoch)
	}
	if _, _, ok := s.NodeOfAttempt(1); ok {
		t.Error("the first attempt is still known")
	}
	if node, former, ok := s.NodeOfAttempt(keepFormer); !ok || !former || node != "n1" {
		t.Errorf("the oldest that is known: %q, %v, %v", node, former, ok)
	}
	if node, former, ok := s.NodeOfAttempt(s.Epoch); !ok || former || node != "" {
		t.Errorf("the present one: %q, %v, %v", node, former, ok)
	}
	for from, want := range map[uint64]uint64{1: keepFormer, keepFormer: keepFormer + 1, s.Epoch - 1: s.Epoch} {
		if got := s.Following(from); got != want {
			t.Errorf("after %d comes %d, want %d", from, got, want)
		}
	}
}

// table is a table of bytes.
type table map[string][]byte

func (r table) Get(key string) (barn.Value, bool) {
	v, ok := r[key]
	return barn.Value{Data: v}, ok
}

func (r table) Range(string, func(string, barn.Value) bool) {}

// What a caller does to a state that it got is not in the one that the next caller gets.
func TestDecodedStatesAreTheCallersOwn(t *testing.T) {
	d, r := &Cache{}, table{StatePrefix + "r": []byte(`{"phase":"running","regions":[{"epoch":1,"phase":"placed"}],"outputs":[{"block":"a"}]}`)}
	for range 3 {
		st, err := d.State(r, "r")
		if err != nil || st.Phase != RunRunning || st.Regions[0].Phase != RegionPlaced || len(st.Outputs) != 1 || st.Outputs[0].Block != "a" {
			t.Fatal(st, err)
		}
		st.Phase, st.Regions[0].Phase, st.Outputs[0].Block = RunFailed, RegionFailed, "b"
		st.Outputs = slices.Concat(st.Outputs, st.Outputs)
	}
	if st, err := d.State(r, "unknown"); err != nil || st.Phase != "" {
		t.Error(st, err)
	}
}
