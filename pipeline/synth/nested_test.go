package synth

import (
	"math/rand/v2"
	"regexp"
	"testing"
	"time"

	"github.com/runink/runink/internal/data/member"
)

func TestNestedValuesSatisfyTheirRules(t *testing.T) {
	spec := &member.Spec{Type: "object", Members: []*member.Spec{
		{Name: "code", Type: "string", Required: true, Pattern: regexp.MustCompile(`^[A-Z]{3}$`)},
		{Name: "day", Type: "date", Required: true, Layout: time.DateOnly},
		{Name: "paid", Type: "boolean", Required: true},
		{Name: "rates", Type: "array", Required: true, Items: &member.Spec{Type: "number", Min: "-0.5", Max: "0.25"}},
	}}
	generator, err := newNestedValue(spec)
	if err != nil {
		t.Fatal(err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	for row := range 50 {
		text := generator.find(random, row)
		if text == nil {
			t.Fatal("no value was found")
		}
		if err := spec.Check(*text); err != nil {
			t.Errorf("%s: %v", *text, err)
		}
	}
}
