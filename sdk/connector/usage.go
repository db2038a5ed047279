package connector

import (
	"encoding/json"
	"fmt"
	"maps"
)

// Usage is what the compiler has found out about the pipeline around an endpoint. Only endpoints with Facts.Operation,
// Facts.ParsesText or Facts.Releases get one.
type Usage struct {
	// Identity has the columns of a source that decide where a copy keeps a row, or whether it keeps it at all. An update that
	// changes one of them must be sent as a delete of the old row and an insert of the new one.
	Identity []string `json:"identity,omitempty"`
	// NotNull has the text columns of a source that the pipeline would read as empty if they were null. A null there is an error.
	NotNull []string `json:"not_null,omitempty"`
	// Declared has the source's own types of the columns that the pipeline carries as text or JSON, by column.
	Declared map[string]string `json:"declared,omitempty"`
	// Releases repeats Facts.Releases of a followed source, for those who have only the plan.
	Releases bool `json:"releases,omitempty"`
	// Shared says that other sinks of the pipeline write to the same server, each in transactions of its own.
	Shared bool `json:"shared,omitempty"`
}

// optionUsage holds a Usage in a plan. It is an option, because the engines of all releases pass options on.
const optionUsage = "runink.usage"

// Into returns a copy of some options with the Usage added. Connectors find it in Endpoint.Usage, and not among their options.
func (u Usage) Into(options map[string]string) (map[string]string, error) {
	text, err := json.Marshal(u)
	if err != nil || string(text) == "{}" {
		return options, err
	}
	all := map[string]string{optionUsage: string(text)}
	maps.Copy(all, options)
	return all, nil
}

// UsageOf returns what Usage.Into has added to some options, or the zero value.
func UsageOf(options map[string]string) (u Usage, err error) {
	if text, ok := options[optionUsage]; ok {
		if err := json.Unmarshal([]byte(text), &u); err != nil {
			return u, fmt.Errorf("read the option %s: %w", optionUsage, err)
		}
	}
	return u, nil
}

// decodeEndpoint reads the endpoint of a request.
func decodeEndpoint(text []byte) (e Endpoint, err error) {
	if err := json.Unmarshal(text, &e); err != nil {
		return e, err
	}
	if _, ok := e.Options[optionUsage]; ok {
		e.Usage, err = UsageOf(e.Options)
		delete(e.Options, optionUsage)
	}
	return e, err
}
