package slurm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// The format letters of the fields that a brief listing (BriefJobs) provides. A brief listing groups similar jobs
// into "kinds", and sends the fields that they have in common only once. These fields (kindFieldLetters) are
// formatted and sorted once per kind. The other fields (jobFieldLetters) differ from job to job.
const (
	kindFieldLetters = "KuUaPTtMDCNBrRbqvyY"
	jobFieldLetters  = "AiFjQpSelLm"
)

func canUseBriefListing(columns []column[*v1.Job], order, except string) bool {
	known := strings.Map(func(letter rune) rune {
		if strings.ContainsRune(except, letter) {
			return -1
		}
		return letter
	}, kindFieldLetters+jobFieldLetters)
	return strings.Trim(order, known+"+-,") == "" &&
		!slices.ContainsFunc(columns, func(c column[*v1.Job]) bool { return c.autoWidth || strings.IndexByte(known, c.letter) < 0 })
}

func isKindField(f field[*v1.Job]) bool { return strings.IndexByte(kindFieldLetters, f.letter) >= 0 }

// queueKind holds the data that several rows have in common.
type queueKind struct {
	job   *v1.Job
	start timestamppb.Timestamp
	cells [][]byte // formatted cells by column; nil for a field that differs per job
	ranks []int    // this kind's position among all kinds, with one entry per sort key; see rankKinds
}

type queueRow struct {
	*queueKind
	id              uint64
	priority, start int64
	name            string
	size            job.Size
	position        int // in the listing
}

// load returns the row as a job. All rows of a kind reuse one Job struct, so the result is valid only until another
// row of that kind is loaded.
func (r *queueRow) load() *v1.Job {
	j := r.job
	j.Id, j.Priority, j.Spec.Name, j.ExpectedStart = r.id, r.priority, r.name, nil
	r.size.ApplyTo(j)
	if r.start != 0 {
		r.queueKind.start.Seconds, j.ExpectedStart = r.start, &r.queueKind.start
	}
	return j
}

// squeueBriefly prints the same output as squeue, but from a brief listing, which does not need a protobuf message
// and a Job struct for each job.
func (p *process) squeueBriefly(ctx context.Context, o *options, s selection, fields []field[*v1.Job], columns []column[*v1.Job], order string) error {
	batches, listed, err := p.listBriefly(ctx, s)
	if err != nil {
		return err
	}
	p.reportUnknownUsers(ctx, s.users, listed)
	kinds, rows := queueRows(batches, s)
	// The indexes are part of the kind, so the rows of an array share no Job struct.
	if rows, err = job.FoldPending(rows, (*queueRow).load, func(r *queueRow) { r.id = r.job.Id }); err != nil {
		return err
	}
	if err := sortQueue(kinds, rows, fields, order); err != nil {
		return err
	}
	for _, k := range kinds {
		k.cells = make([][]byte, len(columns))
		for i, c := range columns {
			if isKindField(c.field) {
				k.cells[i] = c.appendCell(nil, c.cell(k.job))
			}
		}
	}
	printTable(p, o, columns, nil)
	var line []byte
	for i := range rows {
		j := rows[i].load()
		for at, cell := range rows[i].cells {
			line = append(line, cell...)
			if cell == nil {
				line = columns[at].appendCell(line, columns[at].cell(j))
			}
		}
		line = append(line, '\n')
		p.Stdout.Write(line)
		line = line[:0]
	}
	return nil
}

// listBriefly returns a brief listing for a selection without IDs, and all its kinds.
func (p *process) listBriefly(ctx context.Context, s selection) (batches []*v1.ListJobsResponse, kinds []*v1.Job, err error) {
	req, _ := s.request()
	req.Brief, req.SizeColumns = true, true
	batches, err = p.listBatches(ctx, req)
	for _, batch := range batches {
		kinds = append(kinds, batch.GetBrief().GetKinds()...)
	}
	keepLastPartition(kinds)
	return batches, kinds, err
}

// queueRows returns the rows that match the selection, and their kinds.
func queueRows(batches []*v1.ListJobsResponse, s selection) (kinds []*queueKind, rows []*queueRow) {
	count, wantedNames := 0, s.names
	for _, batch := range batches {
		count += len(batch.Brief.GetId())
	}
	storage := make([]queueRow, 0, count)
	rows, s.names = make([]*queueRow, 0, count), nil
	for _, batch := range batches {
		b := batch.GetBrief()
		batchKinds, names := make([]*queueKind, len(b.GetKinds())), b.GetNames()
		for i, j := range b.GetKinds() {
			if !s.excludes(j) {
				batchKinds[i] = &queueKind{job: j}
				kinds = append(kinds, batchKinds[i])
			}
		}
		for i, id := range b.GetId() {
			row := queueRow{batchKinds[b.Kind[i]], id, b.Priority[i], b.ExpectedStart[i], names[:b.NameLength[i]], job.SizeAt(b, i), len(rows)}
			names = names[len(row.name):]
			if row.queueKind != nil && matchesFilter(wantedNames, row.name) {
				storage = append(storage, row)
				rows = append(rows, &storage[len(rows)])
			}
		}
	}
	return kinds, rows
}

// sortQueue is the equivalent of sortRows for queueRow. Rows that are equal in all keys are ordered by job ID.
func sortQueue(kinds []*queueKind, rows []*queueRow, fields []field[*v1.Job], order string) error {
	var keys []func(a, b *queueRow) int
	for _, key := range notation.SplitList(order) {
		f, err := byLetter(fields, strings.TrimLeft(key, "+-"))
		if err != nil {
			return fmt.Errorf("--sort: %w", err)
		}
		compare := func(a, b *queueRow) int {
			text := f.cell(a.load())
			return compareNatural(text, f.cell(b.load()))
		}
		if f.letter == 'p' || f.letter == 'Q' {
			compare = func(a, b *queueRow) int { return cmp.Compare(a.priority, b.priority) }
		} else if isKindField(f) && len(kinds) > 0 {
			at := rankKinds(kinds, f)
			compare = func(a, b *queueRow) int { return a.ranks[at] - b.ranks[at] }
		} else if f.rank != nil {
			compare = func(a, b *queueRow) int {
				rank := f.rank(a.load())
				return cmp.Compare(rank, f.rank(b.load()))
			}
		}
		if ascending := compare; key[0] == '-' {
			compare = func(a, b *queueRow) int { return ascending(b, a) }
		}
		keys = append(keys, compare)
	}
	slices.SortFunc(rows, func(a, b *queueRow) int {
		for _, compare := range keys {
			if c := compare(a, b); c != 0 {
				return c
			}
		}
		return cmp.Or(cmp.Compare(cmp.Or(a.job.ArrayId, a.id), cmp.Or(b.job.ArrayId, b.id)), a.position-b.position)
	})
	return nil
}

// rankKinds ranks the kinds by a field. It appends the result to each kind's ranks slice, and returns the index of
// the new entry.
func rankKinds(kinds []*queueKind, f field[*v1.Job]) int {
	slices.SortFunc(kinds, func(a, b *queueKind) int { return f.compare(a.job, b.job) })
	rank := 0
	for i, k := range kinds {
		if i > 0 && f.compare(kinds[i-1].job, k.job) != 0 {
			rank++
		}
		k.ranks = append(k.ranks, rank)
	}
	return len(kinds[0].ranks) - 1
}
