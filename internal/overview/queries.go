package overview

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
)

// CollapseQueries returns the blocks and counts of a run with one entry for each query. A query receives the rows of the
// blocks that it reads, and has the rejected rows and the usage of all its parts. The arguments are not changed.
func CollapseQueries(blocks []*v1.RunBlock, counts map[string]*v1.BlockCount) ([]*v1.RunBlock, map[string]*v1.BlockCount) {
	queryOf := map[string]string{}
	for _, b := range blocks {
		if query := b.GetPartOf(); query != "" {
			queryOf[b.GetName()] = query
			queryOf[query] = query
		} else if b.GetSql() != "" && b.GetKind() == "step" {
			queryOf[b.GetName()] = b.GetName()
		}
	}
	reads := map[string][]string{}
	for _, b := range blocks {
		to := cmp.Or(b.GetPartOf(), b.GetName())
		for _, name := range b.GetReads() {
			if from := cmp.Or(queryOf[name], name); from != to && !slices.Contains(reads[to], from) {
				reads[to] = append(reads[to], from)
			}
		}
	}
	var shown []*v1.RunBlock
	for _, b := range blocks {
		if b.GetPartOf() != "" {
			continue
		}
		b = proto.CloneOf(b)
		b.Reads = reads[b.Name]
		if queryOf[b.Name] != "" {
			b.Operation = "sql"
		}
		shown = append(shown, b)
	}
	return shown, collapseCounts(counts, queryOf, reads)
}

func collapseCounts(counts map[string]*v1.BlockCount, queryOf map[string]string, reads map[string][]string) map[string]*v1.BlockCount {
	totals := map[string]*v1.BlockCount{}
	for name, c := range counts {
		query := queryOf[name]
		if query == "" {
			totals[name] = c
			continue
		}
		if totals[query] == nil {
			totals[query] = &v1.BlockCount{Out: counts[query].GetOut()}
			for _, from := range reads[query] {
				totals[query].In += counts[from].GetOut()
			}
		}
		addPart(totals[query], c)
	}
	return totals
}

func addPart(total, part *v1.BlockCount) {
	total.BusyMicros += part.GetBusyMicros()
	total.Memory += part.GetMemory()
	total.Spilled += part.GetSpilled()
	total.Rejected = addRejected(total.Rejected, part.GetRejected())
	if cmp.Or(cmp.Compare(part.GetWhyRows(), total.WhyRows), cmp.Compare(part.GetWhy(), total.Why)) > 0 {
		total.Why, total.WhyRows = part.GetWhy(), part.GetWhyRows()
	}
}

func addRejected(total, part map[string]int64) map[string]int64 {
	mapsx.Init(&total)
	for kind, rows := range part {
		total[kind] += rows
	}
	return total
}
