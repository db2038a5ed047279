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
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
)

const (
	opPost = "read OpenLineage event"
	// maxEventBytes limits the size of an event after decompression. Spark's logical plans can take several MiB.
	maxEventBytes = 16 << 20
	maxRunIDBytes = 2048
	specHint      = "send one RunEvent, JobEvent or DatasetEvent as defined in https://openlineage.io/spec/2-0-2/OpenLineage.json; nothing was changed"
)

// event holds the fields of a RunEvent, JobEvent or DatasetEvent that Runink uses.
type event struct {
	EventType string `json:"eventType"`
	EventTime string `json:"eventTime"`
	Run       *struct {
		RunID  string `json:"runId"`
		Facets struct {
			Engine      struct{ Name string } `json:"processing_engine"`
			NominalTime struct{ NominalStartTime, NominalEndTime scalar }
		}
	}
	Job *struct {
		qualifiedName
		Facets struct {
			JobType struct{ Integration, JobType string }
		}
	}
	Inputs, Outputs []eventDataset
	Dataset         *eventDataset
}

type qualifiedName struct{ Namespace, Name string }

type eventDataset struct {
	qualifiedName
	Facets, InputFacets, OutputFacets facets

	isAlias bool // this is a copy of a dataset under one of its other names
}

// facets holds a dataset's facets. Tools differ in whether they put statistics and assertions in facets, inputFacets
// or outputFacets.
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
	Symlinks                                              struct{ Identifiers []qualifiedName }
	LifecycleStateChange                                  struct{ LifecycleStateChange string }
	InputStatistics, OutputStatistics, DataQualityMetrics struct{ RowCount int64 }
}

type schemaField struct {
	Name, Type, Description string
	Fields                  []schemaField
}

type inputField struct {
	qualifiedName
	Field           string
	Transformations []struct{ Type string }
}

// scalar is a string field for which some tools send numbers or booleans.
type scalar string

// UnmarshalJSON implements json.Unmarshaler.
func (s *scalar) UnmarshalJSON(data []byte) error {
	if data[0] == '"' || string(data) == "null" {
		return json.Unmarshal(data, (*string)(s))
	}
	*s = scalar(data)
	return nil
}

func invalidEvent(field, format string, args ...any) error {
	return errs.E(errs.Invalid, opPost, format, args...).WithField(field).WithHint(specHint)
}

// parse decodes and validates an event, which may be compressed with gzip.
func parse(data []byte) (*event, error) {
	if bytes.HasPrefix(data, []byte{0x1f, 0x8b}) {
		r, err := gzip.NewReader(bytes.NewReader(data))
		if err == nil {
			data, err = io.ReadAll(io.LimitReader(r, maxEventBytes+1))
		}
		if err != nil {
			return nil, invalidEvent("event", "invalid gzip data: %w", err)
		}
	}
	if len(data) > maxEventBytes {
		return nil, errs.E(errs.Invalid, opPost, "the event is larger than %d MiB", maxEventBytes>>20).WithField("event").
			WithHint("disable large facets in the tool, such as spark.logicalPlan")
	}
	e := &event{}
	err := bounded.Unmarshal(data, e)
	if errors.Is(err, errs.Invalid) {
		return nil, err
	}
	if bad, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return nil, invalidEvent(cmp.Or(jsonPath(bad.Field), "event"), "a JSON %s is not allowed here", bad.Value)
	}
	if bad, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, invalidEvent("event", "the event is not valid JSON at byte %d: %w", bad.Offset, err)
	}
	if err != nil {
		return nil, invalidEvent("event", "%w", err)
	}
	if err := e.checkCounts(); err != nil {
		return nil, err
	}
	return e, e.check()
}

// jsonPath converts a path of Go field names to the corresponding path of JSON keys.
func jsonPath(fields string) string {
	var keys []string
	for key := range strings.SplitSeq(fields, ".") {
		if key != "" && key != "qualifiedName" {
			keys = append(keys, strings.ToLower(key[:1])+key[1:])
		}
	}
	return strings.Join(keys, ".")
}

// jobStates maps event types to job run states.
var jobStates = map[string]string{
	"START": governance.JobRunning, "RUNNING": governance.JobRunning, "OTHER": governance.JobRunning, "": governance.JobRunning,
	"COMPLETE": governance.JobSucceeded, "FAIL": governance.JobFailed, "ABORT": governance.JobCancelled,
}

func (e *event) check() error {
	switch {
	case jobStates[e.EventType] == "":
		return invalidEvent("eventType", "%.40q is not START, RUNNING, COMPLETE, ABORT, FAIL or OTHER", e.EventType)
	case e.Job == nil && (e.Dataset == nil || e.Run != nil || len(e.Inputs)+len(e.Outputs) > 0):
		return invalidEvent("job", "job is required")
	case e.Run != nil && (e.Run.RunID == "" || len(e.Run.RunID) > maxRunIDBytes):
		return invalidEvent("run.runId", "the run ID is missing or too long")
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

func (n qualifiedName) check(field string) error {
	switch limit := dataset.MaxURI - len("://"); {
	case strings.TrimSpace(n.Namespace) == "":
		return invalidEvent(field+".namespace", "namespace is required")
	case strings.TrimSpace(n.Name) == "":
		return invalidEvent(field+".name", "name is required")
	case len(n.Namespace)+len(n.Name) >= limit:
		return invalidEvent(field+".name", "namespace and name total %d bytes, but must be shorter than %d", len(n.Namespace)+len(n.Name), limit)
	}
	return nil
}

// time returns the event's timestamp. Python clients may omit the time zone, in which case UTC is assumed. A
// timestamp more than an hour in the future is replaced by now, so that an event from a machine with a wrong clock
// cannot take precedence over all later events.
func (e *event) time(now time.Time) (time.Time, error) {
	t, err := time.Parse(time.RFC3339Nano, e.EventTime)
	if err != nil {
		t, err = time.Parse("2006-01-02T15:04:05.999999999", e.EventTime)
	}
	if err != nil || t.Year() < 1970 {
		return t, invalidEvent("eventTime", "%.60q is not a valid timestamp in or after 1970, such as 2026-05-01T12:00:00Z", e.EventTime)
	}
	if t.After(now.Add(time.Hour)) {
		t = now
	}
	return t.UTC(), nil
}
