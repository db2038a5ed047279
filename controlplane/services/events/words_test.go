package events

import (
	"encoding/json"
	"testing"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service/servicetest"
)

// However many streams there are, an event is put into words once, and who did it is told to
// operators only. When the last stream ends, nothing is kept.
func TestEventWordsAreShared(t *testing.T) {
	reg := &barn.Registry{}
	identity.Register(reg, identity.Options{})
	b := servicetest.Barn(t, reg)
	v, err := b.View(t.Context(), barn.Stale)
	if err != nil {
		t.Fatal(err)
	}
	w, err := b.Watch(t.Context(), "/", v.Cursor())
	if err != nil {
		t.Fatal(err)
	}
	payload, err := json.Marshal(identity.Herd{Name: "h"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := b.Propose(t.Context(), barn.Command{Kind: identity.CmdHerdPut, Version: 1, Payload: payload, Principal: "operator:alice"}); err != nil {
		t.Fatal(err)
	}
	evs, _, err := w.Next(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if v, err = b.View(t.Context(), barn.Stale); err != nil {
		t.Fatal(err)
	}
	var words eventWords
	endA, endB := words.open(), words.open()
	a, err := words.of(v, evs)
	if err != nil {
		t.Fatal(err)
	}
	again, err := words.of(barn.View{}, evs) // which could not be read
	if err != nil {
		t.Fatal(err)
	}
	said := 0
	for i := range evs {
		if a[i] != again[i] {
			t.Errorf("%s is put into words twice", evs[i].Key)
		}
		if a[i] == nil {
			continue
		}
		said++
		if op, o := a[i].operator, a[i].others; op.Principal != "operator:alice" || o.Principal != "" || op.Name != "h" || o.Name != "h" || op.Cursor != o.Cursor || o.Command != identity.CmdHerdPut {
			t.Errorf("operators are told %v, others %v", op, o)
		}
	}
	if said != 1 {
		t.Errorf("%d of %d events say something", said, len(evs))
	}
	endA()
	if len(words.new) == 0 {
		t.Error("the words of a stream that goes on are gone")
	}
	if endB(); words.new != nil || words.last != nil {
		t.Error("words are kept for nobody")
	}
}
