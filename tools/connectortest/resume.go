package connectortest

import (
	"bytes"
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
