package replica

import (
	"fmt"
	"testing"
)

func TestTurnedAwayIsBounded(t *testing.T) {
	var away TurnedAway
	add := func(from string) {
		away.Add(7, from, "x", map[string]string{}, "why")
	}
	add("first")
	for range 10 * maxTurnedAway {
		add("loud")
	}
	if got := away.Newest(0); len(got) != 1+eachTurned || got[eachTurned].Detail["remote"] != "first" {
		t.Errorf("one loud address leaves %d", len(got))
	}
	for i := range 2 * maxTurnedAway {
		add(fmt.Sprint(i))
	}
	if got := away.Newest(0); len(got) != maxTurnedAway {
		t.Errorf("%d are kept", len(got))
	}
	if got := away.Newest(7); got != nil {
		t.Errorf("behind index 7 there are %d", len(got))
	}
}
