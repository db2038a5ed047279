package tablemodel

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/plan"
)

// World is the data outside the cluster. The zero value is ready, and safe for concurrent use.
//
// Each run writes one row, which is a line: the start and the end of its partition, its Text, and a hash of what it has read. The
// first word of a Text must be the name of its pipeline. A test may add a note to a row, after NoteStart.
type World struct {
	mu        sync.Mutex
	revisions map[[2]string]int // by pipeline and partition
}

// NoteStart separates a row from its note.
const NoteStart = " | "

// SetRevision changes what the runs of a partition find outside the cluster. They fail while the revision is negative.
func (w *World) SetRevision(pipeline, partition string, revision int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.revisions == nil {
		w.revisions = map[[2]string]int{}
	}
	w.revisions[[2]string{pipeline, partition}] = revision
}

// Row returns the row of a run whose tables have the given rows.
func (w *World) Row(params map[string]string, input string) (row string, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	name, _, _ := strings.Cut(params[TextParam], " ")
	revision := w.revisions[[2]string{name, params[plan.ParamPartition]}]
	hash := sha256.Sum256(fmt.Append(nil, revision, WithoutNotes(Needed(params, input))))
	return fmt.Sprintf("%s %s %s %.8x\n", params[plan.ParamStart], params[plan.ParamEnd], params[TextParam], hash), revision >= 0
}

// Needed returns, in order, the rows that overlap a run's partition or its Pipeline.DaysBack. Without partitions, a run needs all rows, and all runs need its row.
func Needed(params map[string]string, input string) string {
	start, end := params[plan.ParamStart], params[plan.ParamEnd]
	if days, err := strconv.Atoi(params[daysBackParam]); err == nil && days != 0 {
		if days < 0 {
			days, end = -days, start
		}
		first, _ := time.Parse(time.RFC3339, start) // Only a partitioned run has the parameter.
		start = first.AddDate(0, 0, -days).Format(time.RFC3339)
	}
	return strings.Join(slices.DeleteFunc(slices.Sorted(strings.Lines(input)), func(row string) bool {
		from, rest, _ := strings.Cut(row, " ")
		to, _, _ := strings.Cut(rest, " ")
		return from != "" && start != "" && (to <= start || from >= end)
	}), "")
}

// WithoutNotes removes the note from each row.
func WithoutNotes(rows string) string {
	var out strings.Builder
	for row := range strings.Lines(rows) {
		row, _, _ = strings.Cut(strings.TrimSuffix(row, "\n"), NoteStart)
		out.WriteString(row + "\n")
	}
	return out.String()
}

// Rebuild returns the rows of each table as if all pipelines ran once, in order. Each writes the table of its name. isLoaded
// tells which partitions the pipelines without inputs have, from the first on.
func (w *World) Rebuild(pipelines []Pipeline, isLoaded func(Pipeline, plan.Period) bool) (map[string]string, error) {
	content, next := map[string]string{}, map[string]plan.Period{} // next holds the first partition that a table lacks
	for _, p := range pipelines {
		input := ""
		for _, name := range p.Reads {
			input += content[name]
		}
		canRun := !slices.ContainsFunc(p.Reads, func(name string) bool { return content[name] == "" })
		if p.Partitioned == nil {
			if canRun {
				content[p.Name], _ = w.Row(map[string]string{TextParam: p.Text}, input)
			}
			continue
		}
		calendar, err := p.Partitioned.Calendar()
		if err != nil {
			return nil, err
		}
		isComplete := func(period plan.Period) bool {
			return (len(p.Reads) > 0 || isLoaded(p, period)) && !slices.ContainsFunc(p.Reads, func(name string) bool {
				lacking, isPartitioned := next[name]
				return isPartitioned && lacking.Start.Before(period.End)
			})
		}
		period := calendar.First
		for ; canRun && isComplete(period); period = calendar.Next(period) {
			params := period.Params()
			params[TextParam], params[daysBackParam] = p.Text, p.daysBack()
			past := ""
			if p.ReadsOwnPast {
				past = content[p.Name]
			}
			row, _ := w.Row(params, input+past)
			content[p.Name] += row
		}
		next[p.Name] = period
	}
	return content, nil
}
