package pii

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestSubjectsInText(t *testing.T) {
	known := NewSubjects([]byte("key"), " Ann@example.org ", "Zoë Lee", "4711")
	stored, err := json.Marshal(known.Stored())
	if err != nil || strings.Contains(string(stored), "example") || strings.Contains(string(stored), Subject("4711")) {
		t.Fatalf("the stored form is %s: %v", stored, err)
	}
	digests := Subjects{Key: known.Key}.With(known.Stored())
	for _, c := range []struct {
		text     string
		want     Match
		replaced string
	}{
		{"ann@example.org", AsWord, "#"},
		{"Ann <ANN@example.org>", AsWord, "Ann <#>"},
		{"Write to ann@example.org.", AsWord, "Write to #."},
		{"İİ ZOË LEE, order-4711 ", AsWord, "İİ #, order-# "},
		{"jo.ann@example.org", InName, "jo.#"},
		{"mary-ann@example.org", InName, "mary-#"},
		{"ann@example.org.uk", InName, "#.uk"},
		{"4711.5", InName, "#.5"},
		{"jo.ann@example.org, ann@example.org", AsWord, "jo.#, #"},
		{"joann@example.org 47110", NoMatch, "joann@example.org 47110"},
		{"", NoMatch, ""},
	} {
		for name, s := range map[string]Subjects{"values": known, "digests": digests} {
			if got, replaced := s.Find(c.text), s.Replace(c.text, "#"); got != c.want || replaced != c.replaced {
				t.Errorf("with %s, %q has match %d and becomes %q; want %d and %q", name, c.text, got, replaced, c.want, c.replaced)
			}
		}
	}
	if otherKey := (Subjects{Key: []byte("other")}).With(known); otherKey.Has("4711") {
		t.Error("the digests do not depend on the key")
	}
	if known.AtLeast(5).Find("4711") != NoMatch || digests.AtLeast(5).Find("4711 zoë lee") != AsWord {
		t.Error("AtLeast must drop only the short value")
	}
}
