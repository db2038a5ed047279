package connectortest

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/runink/runink/sdk/connector"
)

// Resume reads what a run would that goes on at a position, and moves the position. It calls during between the listing and
// the reading.
func Resume(t *testing.T, c connector.Resumer, e connector.Endpoint, position *string, during func()) string {
	t.Helper()
	splits, next, err := c.Resume(t.Context(), e, *position)
	if err != nil {
		t.Fatal(err)
	}
	during()
	*position = next
	return read(t, c, e, splits)
}

// Continue is Resume for a connector that keeps a note.
func Continue(t *testing.T, c connector.Continuer, e connector.Endpoint, position *connector.Position, during func()) string {
	t.Helper()
	splits, next, err := c.Continue(t.Context(), e, *position)
	if err != nil {
		t.Fatal(err)
	}
	during()
	*position = next
	return read(t, c, e, splits)
}

func read(t *testing.T, c connector.Source, e connector.Endpoint, splits []connector.Split) string {
	t.Helper()
	var text bytes.Buffer
	for _, split := range splits {
		if err := c.Read(t.Context(), e, split, &text); err != nil {
			t.Fatal(err)
		}
	}
	return text.String()
}

// Polled fails unless one connector that is asked again and again reads each file of an empty folder once, as it comes. put
// stores a file, with an older time of change than the one before if the server can do that.
func Polled(t *testing.T, c connector.Resumer, e connector.Endpoint, put func(name, text string)) {
	t.Helper()
	e.Follow = true
	position := ""
	for i := 20; i > 0; i-- { // each name comes before those that were read
		if got := Resume(t, c, e, &position, func() {}); got != "" {
			t.Fatalf("without a new file, %q is read", got)
		}
		name := fmt.Sprintf("%02d.csv", i)
		put(name, name)
		if got := Resume(t, c, e, &position, func() {}); got != name {
			t.Fatalf("%q is read instead of %s", got, name)
		}
	}
}
