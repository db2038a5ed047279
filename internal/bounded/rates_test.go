package bounded

import (
	"fmt"
	"testing"
	"time"
)

func TestRatesAreOfOneEach(t *testing.T) {
	l, at := NewRates(1, 2), time.Now()
	for i, want := range []bool{true, true, false} {
		if got := l.Allow("a", at); got != want {
			t.Errorf("a, %d: %t", i, got)
		}
	}
	if !l.Allow("b", at) {
		t.Error("b pays for a")
	}
	if !l.Allow("a", at.Add(time.Second)) || l.Allow("a", at.Add(time.Second)) {
		t.Error("a second gives a other than one")
	}
	for i := range 2 * maxRates {
		l.Allow(fmt.Sprint(i), at)
	}
	if len(l.by) > maxRates+1 {
		t.Errorf("%d are remembered", len(l.by))
	}
	if !l.Allow("new", at.Add(time.Hour)) || len(l.by) > 2 {
		t.Errorf("after an hour %d are", len(l.by))
	}
}
