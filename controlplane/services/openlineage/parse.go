package openlineage

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/dataset"
	"github.com/runink/runink/internal/errs"
)

const (
	opPost = "read OpenLineage event"
	// maxEvent bounds an event after decompression. Spark's logical plans take some MiB.
	maxEvent = 16 << 20
	maxName  = 2048
	specHint = "send one RunEvent, JobEvent or DatasetEvent of https://openlineage.io/spec/2-0-2/OpenLineage.json; nothing was changed"
)

// event has the parts of a RunEvent, JobEvent or DatasetEvent that Runink reads.
type event struct {
	EventType string `json:"eventType"`
	EventTime string `json:"eventTime"`
	Run       *struct {
		RunID  string `json:"runId"`
		Facets struct {
			Engine struct{ Name string } `json:"processing_engine"`
		}
	}
	Job *struct {
		named
		Facets struct {
			JobType struct{ Integration, JobType string }
		}
	}
	Inputs, Outputs []eventDataset
	Dataset         *eventDataset
}

type named struct{ Namespace, Name string }

type eventDataset struct {
	named
	Facets, InputFacets, OutputFacets facets

	repeated bool // under another of its names
}

// facets are those of a dataset. Tools differ in the group into which they put statistics and assertions.
type facets struct {
	Schema        struct{ Fields []schemaField }
	Documentation struct{ Description string }
	Ownership     struct{ Owners []struct{ Name string } }
	Tags          struct {
		Tags []struct {
			Key, Field string
			Value      scalar
		}
	}
	ColumnLineage struct {
		Fields  map[string]struct{ InputFields []inputField }
		Dataset []inputField
	}
	DataQualityAssertions struct {
		Assertions []struct {
			Assertion, Name, Column, Severity string
			Expected, Actual                  scalar
			Success                           bool
		}
	}
	Symlinks                                              struct{ Identifiers []named }
	LifecycleStateChange                                  struct{ LifecycleStateChange string }
	InputStatistics, OutputStatistics, DataQualityMetrics struct{ RowCount int64 }
}

type schemaField struct {
	Name, Type, Description string
	Fields                  []schemaField
}

type inputField struct {
	named
	Field           string
	Transformations []struct{ Type string }
}

// scalar is text for which tools also send numbers and booleans.
type scalar string

// UnmarshalJSON implements json.Unmarshaler.
func (s *scalar) UnmarshalJSON(data []byte) error {
	if data[0] == '"' || string(data) == "null" {
		return json.Unmarshal(data, (*string)(s))
	}
	*s = scalar(data)
	return nil
}

func invalid(field, format string, args ...any) error {
	return errs.E(errs.Invalid, opPost, format, args...).WithField(field).WithHint(specHint)
}

// parse reads an event, which may be compressed with gzip.
func parse(data []byte) (*event, error) {
	if bytes.HasPrefix(data, []byte{0x1f, 0x8b}) {
		r, err := gzip.NewReader(bytes.NewReader(data))
		if err == nil {
			data, err = io.ReadAll(io.LimitReader(r, maxEvent+1))
		}
		if err != nil {
			return nil, invalid("event", "the gzip data is damaged: %w", err)
		}
	}
	if len(data) > maxEvent {
		return nil, errs.E(errs.Invalid, opPost, "the event is larger than %d MiB", maxEvent>>20).WithField("event").
			WithHint("switch off large facets in the tool, such as spark.logicalPlan")
	}
	e := &event{}
	err := bounded.Unmarshal(data, e)
	if errors.Is(err, errs.Invalid) {
		return nil, err
	}
	if bad, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return nil, invalid(cmp.Or(jsonPath(bad.Field), "event"), "a JSON %s is not allowed here", bad.Value)
	}
	if bad, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, invalid("event", "the event is not JSON, at byte %d: %w", bad.Offset, err)
	}
	if err != nil {
		return nil, invalid("event", "%w", err)
	}
	if err := e.checkCounts(); err != nil {
		return nil, err
	}
	return e, e.check()
}

// jsonPath writes a path of Go's fields as the event spells it.
func jsonPath(fields string) string {
	var keys []string
	for key := range strings.SplitSeq(fields, ".") {
		if key != "" && key != "named" {
			keys = append(keys, strings.ToLower(key[:1])+key[1:])
		}
	}
	return strings.Join(keys, ".")
}

// states are those that the types of events stand for.
var states = map[string]string{
	"START": governance.JobRunning, "RUNNING": governance.JobRunning, "OTHER": governance.JobRunning, "": governance.JobRunning,
	"COMPLETE": governance.JobSucceeded, "FAIL": governance.JobFailed, "ABORT": governance.JobCancelled,
}

func (e *event) check() error {
	switch {
	case states[e.EventType] == "":
		return invalid("eventType", "%.40q is not START, RUNNING, COMPLETE, ABORT, FAIL or OTHER", e.EventType)
	case e.Job == nil && (e.Dataset == nil || e.Run != nil || len(e.Inputs)+len(e.Outputs) > 0):
		return invalid("job", "the event names no job")
	case e.Run != nil && (e.Run.RunID == "" || len(e.Run.RunID) > maxName):
		return invalid("run.runId", "the run has no valid id")
	case e.Job == nil:
		return e.Dataset.check("dataset")
	}
	err := e.Job.check("job")
	for i := range e.Inputs {
		err = cmp.Or(err, e.Inputs[i].check(fmt.Sprintf("inputs[%d]", i)))
	}
	for i := range e.Outputs {
		err = cmp.Or(err, e.Outputs[i].check(fmt.Sprintf("outputs[%d]", i)))
	}
	return err
}

func (n named) check(at string) error {
	switch limit := dataset.MaxURI - len("://"); {
	case strings.TrimSpace(n.Namespace) == "":
		return invalid(at+".namespace", "the namespace is missing")
	case strings.TrimSpace(n.Name) == "":
		return invalid(at+".name", "the name is missing")
	case len(n.Namespace)+len(n.Name) >= limit:
		return invalid(at+".name", "namespace and name have %d bytes together, and must have fewer than %d", len(n.Namespace)+len(n.Name), limit)
	}
	return nil
}

// time returns when the event happened. Python's clients may leave the zone out, which stands for UTC. A time in the future
// counts as now, so that a wrong clock cannot outrank all later events.
func (e *event) time(now time.Time) (time.Time, error) {
	t, err := time.Parse(time.RFC3339Nano, e.EventTime)
	if err != nil {
		t, err = time.Parse("2006-01-02T15:04:05.999999999", e.EventTime)
	}
	if err != nil || t.Year() < 1970 {
		return t, invalid("eventTime", "%.60q is not a time since 1970, such as 2026-05-01T12:00:00Z", e.EventTime)
	}
	if t.After(now.Add(time.Hour)) {
		t = now
	}
	return t.UTC(), nil
}
