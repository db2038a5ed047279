package openlineage

import "github.com/runink/runink/internal/plan"

// facetHeader holds the fields that are common to all facets.
type facetHeader struct {
	Producer  string `json:"_producer"`
	SchemaURL string `json:"_schemaURL"`
}

// newFacetHeader returns the header of a facet. version and name must match the $id of the facet's schema.
func newFacetHeader(version, name string) facetHeader {
	return facetHeader{producer, facetBaseURL + version + "/" + name + ".json#/$defs/" + name}
}

type engine struct {
	facetHeader
	Version string `json:"version"`
	Name    string `json:"name"`
}

func engineFacet(version string) engine {
	return engine{newFacetHeader("1-1-1", "ProcessingEngineRunFacet"), version, "Runink"}
}

type jobType struct {
	facetHeader
	ProcessingType string `json:"processingType"`
	Integration    string `json:"integration"`
	JobType        string `json:"jobType"`
}

func jobTypeFacet() jobType {
	return jobType{newFacetHeader("2-0-4", "JobTypeJobFacet"), "BATCH", "RUNINK", "PIPELINE"}
}

type errorMessage struct {
	facetHeader
	Message  string `json:"message"`
	Language string `json:"programmingLanguage"`
}

func errorFacet(reason string) errorMessage {
	return errorMessage{newFacetHeader("1-0-1", "ErrorMessageRunFacet"), reason, "Go"}
}

type statistics struct {
	facetHeader
	RowCount  int64 `json:"rowCount"`
	Size      int64 `json:"size"`
	FileCount int   `json:"fileCount"`
}

// Names of the statistics facets.
const (
	inputStats  = "InputStatisticsInputDatasetFacet"
	outputStats = "OutputStatisticsOutputDatasetFacet"
)

func statsFacet(name string, s Stats) statistics {
	version := "1-0-0"
	if name == outputStats {
		version = "1-0-2"
	}
	return statistics{newFacetHeader(version, name), s.Rows, s.Bytes, s.Files}
}

type schema struct {
	facetHeader
	Fields []field `json:"fields"`
}

type field struct {
	Name        string `json:"name"`
	Type        string `json:"type"`
	Description string `json:"description,omitempty"`
	Position    int    `json:"ordinal_position"`
}

type tags struct {
	facetHeader
	Tags []tag `json:"tags"`
}

type tag struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
	Field  string `json:"field,omitempty"`
}

// facets returns the facets of a dataset that do not depend on how the run used it: the schema, and tags for the
// content digest, the contract and the fields that contain personal data.
func (r *Run) facets(d Dataset) map[string]any {
	out := map[string]any{}
	var t []tag
	if d.Digest != "" {
		t = append(t, tag{Key: "digest", Value: d.Digest, Source: "RUNINK"})
	}
	if d.Snapshot != "" {
		t = append(t, tag{Key: "snapshot", Value: d.Snapshot, Source: "RUNINK"})
	}
	if s, ok := r.schemaOf(d.Block); ok {
		f := schema{facetHeader: newFacetHeader("1-2-0", "SchemaDatasetFacet"), Fields: []field{}}
		for i, c := range s.Fields {
			f.Fields = append(f.Fields, field{c.Name, c.Type, c.Doc, i + 1})
			if c.PII != "" {
				t = append(t, tag{Key: "pii", Value: c.PII, Source: "RUNINK", Field: c.Name})
			}
		}
		out["schema"] = f
		t = append(t, tag{Key: "schema", Value: s.Name + "@" + s.Digest, Source: "RUNINK"})
	}
	if len(t) > 0 {
		out["tags"] = tags{newFacetHeader("1-0-0", "TagsDatasetFacet"), t}
	}
	return out
}

// schemaOf returns the schema of the data that a source reads or a sink writes. A dead-letter file has no schema,
// because it holds rejected rows.
func (r *Run) schemaOf(block string) (plan.Schema, bool) {
	b := r.block(block)
	if b == nil {
		return plan.Schema{}, false
	}
	return r.Plan.SchemaOf(b)
}

func (r *Run) block(name string) *plan.Block {
	return r.Plan.Find(name)
}
