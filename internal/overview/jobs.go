package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/job"
)

// LiveJobStates returns the values of JobState for jobs that have not ended.
func LiveJobStates() []string { return []string{"running", "completing", "suspended", "pending"} }

// JobStates returns all values of JobState, in display order.
func JobStates() []string {
	return append(LiveJobStates(), "failed", "timeout", "out of memory", "node fail", "deadline", "preempted", "cancelled", "completed")
}

// JobState returns a job's state for display.
func JobState(j *v1.Job) string { return strings.ReplaceAll(strings.ToLower(j.State), "_", " ") }

// JobPartitions returns a job's partition, or all the partitions in which it is waiting.
func JobPartitions(j *v1.Job) string {
	return cmp.Or(strings.Join(j.Partitions, ", "), j.Spec.Partition)
}

// ElementCount returns the number of jobs that a row stands for. One row can hold many elements of an array.
func ElementCount(j *v1.Job) (int64, error) {
	if j.ArrayId == 0 {
		return 1, nil
	}
	indexes, err := job.ParseIndexes(j.Indexes)
	return int64(indexes.Count()), err
}

// Element identifies an element of an array as Slurm's commands do, such as 12_3.
type Element struct {
	Array uint64
	Index int
}

// ParseElement returns false if text does not have the form 12_3.
func ParseElement(text string) (Element, bool) {
	before, after, _ := strings.Cut(text, "_")
	array, arrayErr := strconv.ParseUint(before, 10, 64)
	index, indexErr := strconv.ParseUint(after, 10, 31)
	if arrayErr != nil || indexErr != nil || array == 0 {
		return Element{}, false
	}
	return Element{array, int(index)}, true
}

// In reports whether a row includes the element. No row includes the zero Element.
func (e Element) In(j *v1.Job) (bool, error) {
	if e.Array == 0 || j.ArrayId != e.Array {
		return false, nil
	}
	indexes, err := job.ParseIndexes(j.Indexes)
	return indexes.Has(e.Index), err
}

// FormatNamed formats counts of named resources, such as "gpu: 2". A GPU of a known type appears only under that type.
func FormatNamed(named map[string]int64) string {
	named = job.Disjoint(named)
	var parts []string
	for name, count := range mapsx.Sorted(named) {
		parts = append(parts, fmt.Sprintf("%s: %d", name, count))
	}
	return strings.Join(parts, ", ")
}

// QueuedJob is a job, or all matching elements of an array.
type QueuedJob struct {
	ID        uint64
	Name      string
	Kind      *v1.Job          // see job.Brief; for an array, that of its first matching element
	Elements  map[string]int64 // the number of an array's elements by state; nil for other jobs
	TimeLimit int64            // in seconds

	// For an array, these fields describe its first pending element.
	Reason        string
	Priority      int64
	ExpectedStart int64 // in Unix seconds; 0 if unknown

	rank int // the position of the state in JobStates; for an array, the lowest one
}

// JobQueue filters a brief listing of jobs, and combines the elements of each array. Empty filters match every job.
type JobQueue struct {
	Search                 string // a job ID, an Element, or a part of a name
	Herd, Partition, State string
	// Counts is the number of jobs and array elements in each state. It ignores the State filter.
	Counts map[string]int64

	rows   []*QueuedJob
	arrays map[uint64]*QueuedJob
}

// Add adds one message of a listing.
func (q *JobQueue) Add(b *v1.BriefJobs) error {
	if q.Counts == nil {
		q.Counts, q.arrays = map[string]int64{}, map[uint64]*QueuedJob{}
	}
	names, search, states := b.GetNames(), strings.ToLower(q.Search), JobStates()
	element, _ := ParseElement(search)
	for i, id := range b.GetId() {
		j, name := b.Kinds[b.Kind[i]], names[:b.NameLength[i]]
		names = names[len(name):]
		rowID := cmp.Or(j.ArrayId, id)
		isElement, err := element.In(j)
		if err != nil {
			return err
		}
		found := isElement || strings.Contains(strings.ToLower(name), search) || search == strconv.FormatUint(id, 10) || search == strconv.FormatUint(rowID, 10)
		inPartition := q.Partition == "" || q.Partition == j.Spec.Partition || slices.Contains(j.Partitions, q.Partition)
		if !found || !inPartition || q.Herd != "" && q.Herd != j.Spec.Herd {
			continue
		}
		count, err := ElementCount(j)
		if err != nil {
			return err
		}
		if isElement {
			count = 1
		}
		state := JobState(j)
		q.Counts[state] += count
		if q.State != "" && q.State != state {
			continue
		}
		row := q.arrays[rowID]
		if row == nil {
			row = &QueuedJob{ID: rowID, Name: name, Kind: j, TimeLimit: job.SizeAt(b, i).TimeLimit, rank: len(states)}
			q.rows = append(q.rows, row)
			if j.ArrayId != 0 {
				row.Elements, q.arrays[rowID] = map[string]int64{}, row
			}
		}
		if row.Elements != nil {
			row.Elements[state] += count
		}
		row.rank = min(row.rank, slices.Index(states, state))
		if j.State == job.Pending && row.Reason == "" {
			row.Reason, row.Priority, row.ExpectedStart = j.Reason, b.Priority[i], b.ExpectedStart[i]
			if j.Reason == "BeginTime" {
				row.ExpectedStart = j.Spec.Begin
			}
		}
	}
	return nil
}

// Sorted returns the rows sorted by a column, in descending order if the name has a leading minus. Ties are sorted
// by descending priority, and then by ID. It returns false if there is no such column.
func (q *JobQueue) Sorted(order string) ([]*QueuedJob, bool) {
	column, descending := strings.CutPrefix(order, "-")
	compare, ok := map[string]func(a, b *QueuedJob) int{
		"job":       func(a, b *QueuedJob) int { return cmp.Compare(a.ID, b.ID) },
		"state":     func(a, b *QueuedJob) int { return cmp.Compare(a.rank, b.rank) },
		"name":      func(a, b *QueuedJob) int { return cmp.Compare(a.Name, b.Name) },
		"user":      func(a, b *QueuedJob) int { return cmp.Compare(a.Kind.User, b.Kind.User) },
		"partition": func(a, b *QueuedJob) int { return cmp.Compare(JobPartitions(a.Kind), JobPartitions(b.Kind)) },
		"priority":  func(a, b *QueuedJob) int { return cmp.Compare(a.Priority, b.Priority) },
		"cpus":      func(a, b *QueuedJob) int { return cmp.Compare(a.Kind.Cpus, b.Kind.Cpus) },
	}[column]
	if !ok {
		return nil, false
	}
	slices.SortFunc(q.rows, func(a, b *QueuedJob) int {
		c := compare(a, b)
		if descending {
			c = -c
		}
		return cmp.Or(c, cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.ID, b.ID))
	})
	return q.rows, true
}
