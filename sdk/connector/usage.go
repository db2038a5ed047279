package connector

import (
	"encoding/json"
	"fmt"
	"maps"
)

// Usage describes how the pipeline uses an endpoint, as determined by the compiler. Except for TextChecks, Declared,
// KeepsTypes and Origins, it is set only for endpoints with Facts.Operation, Facts.ParsesText or Facts.Releases.
type Usage struct {
	// Identity applies to a pipeline that maintains a replica of the source table. It lists the source columns that
	// determine a row's key in the replica, and those that determine whether the replica stores the row at all. If an
	// update changes one of these columns, it must be sent as a delete of the old row followed by an insert of the
	// new row.
	Identity []string `json:"identity,omitempty"`
	// Truncates is true if the source may send a line with the operation truncate and no other values, because all
	// its rows go to sinks with Facts.Truncates.
	Truncates bool `json:"truncates,omitempty"`
	// NetChanges is true if the source feeds a replica, and only the last change of each Identity affects any sink. The
	// engine then lets a later change replace a rejected one.
	NetChanges bool `json:"net_changes,omitempty"`
	// CommitTimes is true if the source should call Changes.SetTime, because its deletes end versions in a temporal join.
	CommitTimes bool `json:"commit_times,omitempty"`
	// NotNull lists the source's text columns that must not contain nulls, because the pipeline would read a null as
	// an empty string.
	NotNull []string `json:"not_null,omitempty"`
	// Declared maps column names to their native types in the source. It covers the columns that the pipeline
	// carries as text or JSON.
	Declared map[string]string `json:"declared,omitempty"`
	// Types replaces Column.Declared for the columns of a sink that Declared lists.
	Types map[string]string `json:"types,omitempty"`
	// KeepsTypes is true if a sink that defines a schema should follow Column.Declared, and not Column.Type.
	KeepsTypes bool `json:"keeps_types,omitempty"`
	// Copied names the columns of a sink that hold the unchanged values of a database's table. The sink must not round them.
	Copied []Column `json:"copied,omitempty"`
	// Releases is a copy of Facts.Releases for a streaming source. It is used by code that has the plan but not the
	// Facts.
	Releases bool `json:"releases,omitempty"`
	// TextChecks is set for a PostgreSQL source with a contract, whose columns the compiler does not inspect.
	TextChecks []TextCheck `json:"text_checks,omitempty"`
	// Origins is derived from Relational.Relations. Only the catalog uses it.
	Origins []Origin `json:"origins,omitempty"`
	// IsTraced is true if Origins is complete, because it comes from the server or from the definition of an external table.
	IsTraced bool `json:"traced,omitempty"`
}

// TextCheck says that a block compares a column by its bytes, which is wrong if the column's Native has a given prefix.
type TextCheck struct {
	Block  string `json:"block"`
	Column string `json:"column"`
	Prefix string `json:"prefix"` // NativeCollated or NativeSorted
	// Refuses is true if the source must then fail. Otherwise it prints a warning.
	Refuses bool `json:"refuses,omitempty"`
}

// optionUsage is the option that stores a Usage in a plan. The Usage is stored as an option because every engine
// release passes options through to the connector.
const optionUsage = "runink.usage"

// Into returns a copy of options with u added. Connectors receive it in Endpoint.Usage, not in their options.
func (u Usage) Into(options map[string]string) (map[string]string, error) {
	text, err := json.Marshal(u)
	if err != nil || string(text) == "{}" {
		return options, err
	}
	merged := map[string]string{}
	maps.Copy(merged, options)
	merged[optionUsage] = string(text)
	return merged, nil
}

// UsageOf returns the Usage that Usage.Into added to options, or the zero value if there is none.
func UsageOf(options map[string]string) (u Usage, err error) {
	if text, ok := options[optionUsage]; ok {
		if err := json.Unmarshal([]byte(text), &u); err != nil {
			return u, fmt.Errorf("parse option %s: %w", optionUsage, err)
		}
	}
	return u, nil
}

// decodeEndpoint decodes the endpoint in a request.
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
