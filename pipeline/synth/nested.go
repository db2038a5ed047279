package synth

import (
	"cmp"
	"encoding/json"
	"math/rand/v2"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/plan"
)

// nestedValue generates a JSON value whose parts satisfy their rules.
type nestedValue struct {
	spec  *member.Spec
	parts []*nestedValue // the members of an object, or the element of an array
	leaf  *column        // set if there are no parts
}

var leafTypes = map[string]string{
	"string": "string", "integer": "int64", "number": "float64", "boolean": "bool", "date": "time", "timestamp": "time", "array": "[]int64",
}

func newNestedValue(spec *member.Spec) (n *nestedValue, err error) {
	n = &nestedValue{spec: spec}
	parts := spec.Members
	if spec.Items != nil {
		parts = []*member.Spec{spec.Items}
	}
	for _, p := range parts {
		part, err := newNestedValue(p)
		if err != nil {
			return nil, err
		}
		n.parts = append(n.parts, part)
	}
	if len(parts) == 0 {
		n.leaf, err = newColumn(&plan.Field{Name: spec.Name, Type: cmp.Or(leafTypes[spec.Type], "json"), Layout: spec.Layout, Rules: spec.Rules()}, nil)
	}
	return n, err
}

// find returns a valid value as JSON text, or nil if it finds none.
func (n *nestedValue) find(r *rand.Rand, row int) *string {
	var value any
	if n.leaf != nil {
		text := n.leaf.find(r, row, "")
		if text == nil || n.leaf.Type != "string" && n.leaf.Type != "time" {
			return text
		}
		value = *text
	} else {
		members := map[string]json.RawMessage{}
		for _, part := range n.parts {
			text := part.find(r, row)
			if text == nil {
				return nil
			}
			if n.spec.Items != nil {
				return new("[" + *text + "]")
			}
			members[part.spec.Name] = json.RawMessage(*text)
		}
		value = members
	}
	text, err := json.Marshal(value)
	if err != nil {
		return nil
	}
	return new(string(text))
}
