package llmhost

import (
	"encoding/json"

	"github.com/runink/runink/internal/errs"
)

// Options are keys that a provider adds to each request. A null leaves a key out that a step would send.
type Options map[string]json.RawMessage

// ParseOptions reads a JSON object. An empty text has no options.
func ParseOptions(text string) (o Options, err error) {
	if text == "" {
		return nil, nil
	}
	if json.Unmarshal([]byte(text), &o) != nil || o == nil {
		return nil, errs.E(errs.Invalid, "", "the options are not a JSON object").WithHint(`write them like {"reasoning_effort": "low", "logprobs": null}`)
	}
	for _, key := range []string{"model", "messages", "stream", "n", "max_tokens", "max_completion_tokens"} {
		if o[key] != nil {
			return nil, errs.E(errs.Invalid, "", "%s cannot be an option, because the step's answers or its budget depend on it", key).
				WithHint("remove it; the step names the model and max_tokens=, and streams have a setting of their own")
		}
	}
	return o, nil
}

// String returns what ParseOptions reads, with sorted keys.
func (o Options) String() string {
	if len(o) == 0 {
		return ""
	}
	text, _ := json.Marshal(o) // the values were read as JSON
	return string(text)
}
