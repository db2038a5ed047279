package openlineage

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"strings"
	"time"

	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// Run describes the run for which events are generated.
type Run struct {
	Cluster   string // cluster name
	ClusterID string
	ID        string
	Herd      string
	Version   string // version of the binary that executed the run
	State     string // run state, as reported by the API
	Reason    string // why the run failed or was cancelled
	Submitted time.Time
	Started   time.Time // zero if the run has not started
	Ended     time.Time // zero if the run has not finished
	Plan      *plan.Plan
	Inputs    []Dataset // in plan order
	Outputs   []Dataset
	Quality   []quality.Result
}

// Dataset describes the data that a source read or a sink wrote.
type Dataset struct {
	Block  string // block name in the plan
	URI    string // with parameters substituted
	Digest string // content digest; empty if unknown or not applicable
	// Snapshot is set for an Iceberg or Delta Lake table that was read.
	Snapshot string
	// Namespace and Name identify a dataset in an external system. They are empty for a dataset stored in the
	// cluster.
	Namespace, Name string
	// Stats is nil until the figures are final and, for an output, until the output is published.
	Stats *Stats
}

// Stats counts the data that was read or written.
type Stats struct {
	Rows, Bytes int64
	Files       int
}

// Events returns the run's events as JSON documents in chronological order. A pending run has no events, a started
// run has START, and a finished run also has COMPLETE, FAIL or ABORT. Consumers require a START event, so if a run
// finished without starting, its submission time is used for START.
func Events(r Run) ([]string, error) {
	start := r.Started
	if start.IsZero() {
		start = r.Submitted
	}
	finalType := map[string]string{"succeeded": "COMPLETE", "failed": "FAIL", "cancelled": "ABORT"}[r.State]
	var out []string
	add := func(typ string, eventTime time.Time, final bool) error {
		text, err := encode(r.event(typ, eventTime, final))
		out = append(out, text)
		return err
	}
	if !r.Started.IsZero() || finalType != "" {
		if err := add("START", start, false); err != nil {
			return nil, err
		}
	}
	if finalType != "" {
		if err := add(finalType, r.Ended, true); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func encode(e event) (string, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false) // keep characters such as "<" unescaped in messages
	if err := enc.Encode(e); err != nil {
		return "", errs.E(errs.Internal, "encode OpenLineage event", "%w", err)
	}
	return string(bytes.TrimSpace(b.Bytes())), nil
}

// URLs that identify the producer and the schemas of the documents.
const (
	producer     = "https://github.com/runink/runink"
	schemaURL    = "https://openlineage.io/spec/2-0-2/OpenLineage.json#/$defs/RunEvent"
	facetBaseURL = "https://openlineage.io/spec/facets/"
)

// event is a RunEvent.
type event struct {
	EventType string    `json:"eventType"`
	EventTime string    `json:"eventTime"`
	Run       runRef    `json:"run"`
	Job       job       `json:"job"`
	Inputs    []dataset `json:"inputs"`
	Outputs   []dataset `json:"outputs"`
	Producer  string    `json:"producer"`
	SchemaURL string    `json:"schemaURL"`
}

type runRef struct {
	RunID  string         `json:"runId"`
	Facets map[string]any `json:"facets"`
}

type job struct {
	Namespace string         `json:"namespace"`
	Name      string         `json:"name"`
	Facets    map[string]any `json:"facets"`
}

// dataset is an InputDataset or an OutputDataset.
type dataset struct {
	Namespace    string         `json:"namespace"`
	Name         string         `json:"name"`
	Facets       map[string]any `json:"facets,omitempty"`
	InputFacets  map[string]any `json:"inputFacets,omitempty"`
	OutputFacets map[string]any `json:"outputFacets,omitempty"`
}

// name returns the dataset's OpenLineage name, which defaults to the URI without "file://". The scheme is removed
// because catalogs would otherwise parse the name as a URL, and mistake the first part of the path for a host.
func (d *Dataset) name() string { return cmp.Or(d.Name, strings.TrimPrefix(d.URI, "file://")) }

// Namespace returns the OpenLineage namespace of a herd's pipelines and files.
func Namespace(cluster, herd string) string { return "runink://" + cluster + "/" + herd }

func (r *Run) namespace() string { return Namespace(r.Cluster, r.Herd) }

// runID returns a version 7 UUID (RFC 9562, section 5.7). The timestamp is the submission time, and the normally
// random bits are a digest of the cluster ID and the run ID.
func (r *Run) runID() string {
	sum := sha256.Sum256([]byte(r.ClusterID + "/" + r.ID))
	var ms [8]byte
	binary.BigEndian.PutUint64(ms[:], uint64(max(0, r.Submitted.UnixMilli())))
	var u [16]byte
	copy(u[:6], ms[2:])
	copy(u[6:], sum[:])
	u[6] = u[6]&0x0f | 0x70
	u[8] = u[8]&0x3f | 0x80
	h := hex.EncodeToString(u[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

func (r *Run) event(typ string, eventTime time.Time, final bool) event {
	e := event{
		EventType: typ, EventTime: eventTime.UTC().Format(time.RFC3339Nano),
		Run:    runRef{RunID: r.runID(), Facets: map[string]any{"processing_engine": engineFacet(r.Version)}},
		Job:    job{Namespace: r.namespace(), Name: r.Plan.Name, Facets: map[string]any{"jobType": jobTypeFacet()}},
		Inputs: []dataset{}, Outputs: []dataset{}, Producer: producer, SchemaURL: schemaURL,
	}
	if typ == "FAIL" || typ == "ABORT" {
		e.Run.Facets["errorMessage"] = errorFacet(r.Reason)
	}
	for _, d := range r.Inputs {
		x := dataset{Namespace: cmp.Or(d.Namespace, r.namespace()), Name: d.name(), Facets: r.facets(d)}
		if final && d.Stats != nil {
			x.InputFacets = map[string]any{"inputStatistics": statsFacet(inputStats, *d.Stats)}
		}
		if q := r.qualityFacet(d.Block); final && q != nil {
			mapsx.Init(&x.InputFacets)
			x.InputFacets["dataQualityAssertions"] = q
		}
		e.Inputs = append(e.Inputs, x)
	}
	for _, d := range r.Outputs {
		x := dataset{Namespace: cmp.Or(d.Namespace, r.namespace()), Name: d.name(), Facets: r.facets(d)}
		if c := r.columnFacet(d.Block); c != nil {
			x.Facets["columnLineage"] = c
		}
		if final && d.Stats != nil {
			x.OutputFacets = map[string]any{"outputStatistics": statsFacet(outputStats, *d.Stats)}
		}
		if q := r.qualityFacet(d.Block); final && q != nil {
			x.Facets["dataQualityAssertions"] = q
		}
		e.Outputs = append(e.Outputs, x)
	}
	return e
}
