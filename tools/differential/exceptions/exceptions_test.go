package exceptions

import (
	"slices"
	"testing"
)

func TestListIsShortAndHasReasons(t *testing.T) {
	if listed := reasons[None+1:]; len(listed) > 20 || slices.Contains(listed, "") {
		t.Errorf("want at most 20 exceptions, each with a reason; got %q", listed)
	}
}

func TestTally(t *testing.T) {
	want := "exceptions exclude 1 of 8 cases (12.50 %)\n 12.50 %  " + reasons[Characters]
	if got := (Tally{None: 7, Characters: 1}).String(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
