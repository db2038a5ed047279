package governance

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
)

// JobRunPrefix is the key prefix of the JobRun table.
const JobRunPrefix = "/lineage/job/"

// States of a JobRun. The state is empty if only the job's definition is known.
const (
	JobRunning   = "running"
	JobSucceeded = "succeeded"
	JobFailed    = "failed"
	JobCancelled = "cancelled"
)

// JobRun is one run of an external job, assembled from the events that another tool has sent.
type JobRun struct {
	Herd    string       `json:"herd"`
	Job     string       `json:"job"` // "<namespace>/<name>"
	ID      string       `json:"id,omitempty"`
	Tool    string       `json:"tool,omitempty"`
	State   string       `json:"state,omitempty"`
	Time    time.Time    `json:"time"` // time of the most recent event
	Inputs  []JobDataset `json:"inputs,omitempty"`
	Outputs []JobDataset `json:"outputs,omitempty"`
}

// JobDataset is a dataset that an external job read or wrote.
type JobDataset struct {
	URI     string    `json:"uri"`
	Time    time.Time `json:"time"` // time of the most recent event that mentioned the dataset
	Rows    int64     `json:"rows,omitempty"`
	Columns []string  `json:"columns,omitempty"`
	// From and Using are set only for outputs. From maps each column to the input columns it is derived from. Using
	// lists the input columns that determine which rows the output contains.
	From  map[string][]JobColumn `json:"from,omitempty"`
	Using []JobColumn            `json:"using,omitempty"`
}

// JobColumn is a column of one of a job's inputs.
type JobColumn struct {
	URI  string `json:"uri"`
	Name string `json:"name"`
}

// StoreJobRun merges one event into the stored run. The result does not depend on the order in which a run's events
// arrive.
func StoreJobRun(tx *barn.Tx, event JobRun) error {
	key := event.key()
	run, ok, err := barn.Get[JobRun](tx, key)
	if err != nil {
		return err
	}
	if !ok || event.ID == "" && !event.Time.Before(run.Time) {
		// An event without a run ID is a job definition. It replaces the stored definition, unless that one is newer.
		run = JobRun{Herd: event.Herd, Job: event.Job, ID: event.ID}
	} else if event.ID == "" {
		return nil
	}
	run.merge(&event)
	if err := barn.Put(tx, key, run); err != nil {
		return err
	}
	u := DatasetUsage{Kind: KindJob, Name: run.Job, Run: run.ID, Time: run.Time, Succeeded: run.State == JobSucceeded, RunKey: key}
	for _, d := range run.Outputs {
		if err := PutDatasetUsage(tx, DatasetID(run.Herd, d.URI), true, u); err != nil {
			return err
		}
	}
	for _, d := range run.Inputs {
		u.Columns = run.columnsRead(d.URI)
		if err := PutDatasetUsage(tx, DatasetID(run.Herd, d.URI), false, u); err != nil {
			return err
		}
	}
	return nil
}

func (r *JobRun) key() string { return JobRunPrefix + Hash(r.Herd, r.Job, r.ID) }

// Stored returns what the events so far have said about the run of an event. It is zero if there were none.
func (r *JobRun) Stored(from barn.Reader) (JobRun, error) {
	run, _, err := barn.Get[JobRun](from, r.key())
	return run, err
}

func (r *JobRun) merge(e *JobRun) {
	// Spark may report a failure after COMPLETE, so the most severe final state wins.
	states := []string{"", JobRunning, JobSucceeded, JobCancelled, JobFailed}
	if slices.Index(states, e.State) > slices.Index(states, r.State) {
		r.State = e.State
	}
	if e.Time.After(r.Time) {
		r.Time = e.Time
	}
	r.Tool = cmp.Or(r.Tool, e.Tool)
	r.Inputs, r.Outputs = mergeDatasets(r.Inputs, e.Inputs), mergeDatasets(r.Outputs, e.Outputs)
}

// mergeDatasets merges updates into list, which stays sorted by URI. If both contain the same dataset, the newer
// report wins and the older one only supplies missing fields.
func mergeDatasets(list, updates []JobDataset) []JobDataset {
	for _, d := range updates {
		i, found := slices.BinarySearchFunc(list, d.URI, func(d JobDataset, uri string) int { return strings.Compare(d.URI, uri) })
		if !found {
			list = slices.Insert(list, i, d)
			continue
		}
		older := list[i]
		if d.Time.Before(older.Time) {
			d, older = older, d
		}
		d.Rows = cmp.Or(d.Rows, older.Rows)
		if len(d.Columns) == 0 {
			d.Columns = older.Columns
		}
		if len(d.From) == 0 {
			d.From, d.Using = older.From, older.Using
		}
		list[i] = d
	}
	return list
}

// columnsRead returns the columns that the run reads from an input, or nil if they are unknown.
func (r *JobRun) columnsRead(uri string) (names []string) {
	for _, out := range r.Outputs {
		if len(out.From) == 0 {
			return nil
		}
		columns := slices.Clone(out.Using)
		for _, from := range out.From {
			columns = append(columns, from...)
		}
		for _, c := range columns {
			if c.URI == uri {
				names = append(names, c.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
