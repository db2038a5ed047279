package openlineage

import (
	"fmt"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/internal/dataset"
	"github.com/runink/runink/internal/errs"
)

const (
	maxDatasets = 5000 // of an event, with their other names
	maxLinks    = 16   // of a dataset to its other names
	// maxPosting bounds what is stored of an event, in bytes. The rest of an entry is for the caller's name.
	maxPosting = barn.MaxEntry - 2<<10
	// Events that are read at once, and of one herd. The others wait.
	eventsAtOnce, eventsOfHerd = 4, 1
)

func tooMany(field, format string, args ...any) error {
	return errs.E(errs.Invalid, opPost, format, args...).WithField(field).
		WithHint("send several smaller events, or switch off facets such as columnLineage in the tool; nothing was changed")
}

func tooMuch() error {
	return tooMany("event", "its datasets, columns and lineage take more than %d KiB when they are stored", maxPosting>>10)
}

// checkCounts refuses the lists whose elements multiply each other.
func (e *event) checkCounts() error {
	if e.Dataset != nil {
		if err := e.Dataset.checkCounts("dataset"); err != nil {
			return err
		}
	}
	names := 0
	for _, side := range []struct {
		field string
		list  []eventDataset
	}{{"inputs", e.Inputs}, {"outputs", e.Outputs}} {
		for i := range side.list {
			if err := side.list[i].checkCounts(fmt.Sprintf("%s[%d]", side.field, i)); err != nil {
				return err
			}
			if names += 1 + len(side.list[i].otherNames()); names > maxDatasets {
				return tooMany(side.field, "the event names more than %d datasets", maxDatasets)
			}
		}
	}
	return nil
}

func (d *eventDataset) checkCounts(at string) error {
	if n := len(d.Facets.Symlinks.Identifiers); n > maxLinks {
		return tooMany(at+".facets.symlinks", "the dataset has %d other names, and the limit is %d", n, maxLinks)
	}
	if n := countFields(d.Facets.Schema.Fields); n > dataset.MaxColumns {
		return tooMany(at+".facets.schema", "the dataset has %d columns, and the limit is %d", n, dataset.MaxColumns)
	}
	return nil
}

func countFields(fields []schemaField) int {
	n := len(fields)
	for _, f := range fields {
		n += countFields(f.Fields)
	}
	return n
}

// count adds texts of the posting to its size, and reports whether it may still fit. The size stays below that of the
// stored form, and stops the work on an event in which few bytes stand for many.
func (p *posting) count(texts ...string) bool {
	for _, t := range texts {
		p.size += len(t) + len(`""`)
	}
	return p.fits()
}

func (p *posting) fits() bool { return p.size <= maxPosting }

func (p *posting) countReport(r *catalog.Report) {
	p.count(r.URI, r.Reporter, r.About.Description, r.About.Owner)
	p.count(r.About.Tags...)
	for _, f := range r.Fields {
		p.count(f.Name, f.Type, f.Doc, f.PII)
	}
	for name, m := range r.About.Columns {
		p.count(name)
		p.count(m.Tags...)
	}
}
