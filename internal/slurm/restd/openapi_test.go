package restd

import (
	"bytes"
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

type schema struct {
	Ref        string `json:"$ref"`
	Type       string
	Properties map[string]json.RawMessage // decoded on demand, because some unused schemas are malformed
	Items      json.RawMessage
}

type schemas map[string]json.RawMessage

// debianSchemas reads the OpenAPI documents that are embedded in the plugins of Debian's slurmrestd.
func debianSchemas(t *testing.T) schemas {
	files, err := filepath.Glob("/usr/lib/*/slurm-wlm/openapi_*v0_0_38.so")
	if len(files) == 0 {
		t.Fatalf("Debian's Slurm is not installed (%v); run make setup", err)
	}
	var document struct{ Components struct{ Schemas schemas } }
	for _, file := range files {
		data, err := os.ReadFile(file)
		must(t, err)
		before, _, _ := bytes.Cut(data, []byte(`"openapi"`))
		must(t, json.NewDecoder(bytes.NewReader(data[bytes.LastIndexByte(before, '{'):])).Decode(&document))
	}
	return document.Components.Schemas
}

// check reports the members that a schema lacks, or declares with another type.
func (all schemas) check(t *testing.T, at string, raw json.RawMessage, value any) {
	// Slurm sends null for an unset value. Its documents wrongly declare these numbers as strings.
	if value == nil || slices.Contains([]string{"cpus_per_task", "allocation_nodes"}, path.Base(at)) {
		return
	}
	var s schema
	if err := json.Unmarshal(raw, &s); err != nil {
		t.Errorf("%s has no schema: %v", at, err)
		return
	} else if s.Ref != "" {
		all.check(t, at, all[path.Base(s.Ref)], value)
		return
	}
	kind := "string"
	switch v := value.(type) {
	case object:
		kind = "object"
		for name, item := range v {
			all.check(t, at+"/"+name, s.Properties[name], item)
		}
	case []any:
		kind = "array"
		for _, item := range v {
			all.check(t, at, s.Items, item)
		}
	case float64:
		kind = "integer"
	case bool:
		kind = "boolean"
	}
	if s.Type != "" && s.Type != kind {
		t.Errorf("%s has type %s, want %s", at, kind, s.Type)
	}
}

func TestResponsesMatchDebianSlurm(t *testing.T) {
	ada, _, _ := newPortals(t)
	ada.submitSamples()
	all := debianSchemas(t)
	for name, line := range map[string]string{
		"v0.0.38_pings":                   "GET /slurm/v0.0.38/ping",
		"v0.0.38_jobs_response":           "GET /slurm/v0.0.38/jobs",
		"v0.0.38_nodes_response":          "GET /slurm/v0.0.38/nodes",
		"v0.0.38_partitions_response":     "GET /slurm/v0.0.38/partitions",
		"dbv0.0.38_job_info":              "GET /slurmdb/v0.0.38/jobs",
		"v0.0.38_job_submission_response": "POST /slurm/v0.0.38/job/submit " + jobBody("", ""),
	} {
		status, body := ada.send(line)
		var value any
		if err := json.NewDecoder(strings.NewReader(body)).Decode(&value); err != nil || status != 200 {
			t.Fatalf("%s: %d %s: %v", line, status, body, err)
		}
		all.check(t, name, all[name], value)
	}
}
