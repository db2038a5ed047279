package chat

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/llm"
)

// responseFormat is the option that constrains an answer to a JSON Schema.
type responseFormat struct {
	JSONSchema struct {
		Name   string          `json:"name"`
		Schema json.RawMessage `json:"schema"`
		Strict bool            `json:"strict"`
	} `json:"json_schema"`
	Type string `json:"type"`

	withoutRanges *responseFormat // nil if the schema has no minimum or maximum
}

func newResponseFormat(fields []plan.Field) *responseFormat {
	f := &responseFormat{Type: "json_schema"}
	f.JSONSchema.Name, f.JSONSchema.Schema, f.JSONSchema.Strict = "answer", llm.Schema(fields), llm.Strict(fields)
	unbounded := slices.Clone(fields)
	for i := range unbounded {
		unbounded[i].Rules = slicesx.Without(unbounded[i].Rules, func(r plan.Rule) bool { return r.Name == "min" || r.Name == "max" })
	}
	if !bytes.Equal(llm.Schema(unbounded), f.JSONSchema.Schema) {
		f.withoutRanges = newResponseFormat(unbounded)
	}
	return f
}

// dropRanges is called if a provider has rejected the response format of a request. Anthropic supports no numeric
// ranges, so the schema is first tried without them. They stay in the prompt, and every answer is checked against them.
// dropRanges reports whether later requests differ in that way. The caller must hold c.mu.
func (c *client) dropRanges(sent map[string]any) bool {
	f, ok := sent["response_format"].(*responseFormat)
	switch {
	case !ok || f.withoutRanges == nil:
		return false
	case c.options["response_format"] != any(f): // Another rejected request has changed it already.
		return true
	case c.optionsAccepted:
		return false
	}
	c.options = maps.Clone(c.options)
	c.options["response_format"] = f.withoutRanges
	return true
}
