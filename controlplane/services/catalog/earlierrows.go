package catalog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/plan"
)

// replacesAllRows reports whether no earlier row remains after a sink has written. It is false where that is unknown.
func replacesAllRows(port dataset.Port) bool {
	b := port.Block
	switch scheme := plan.Scheme(b.URI); {
	case b.IsStreaming():
		return false
	case b.Connector == nil:
		return !b.Appends && b.Range == nil
	case scheme == "s3" || scheme == "smb":
		return dataset.LiteralPrefix(port.URI) == port.URI
	}
	return b.Connector.Options["mode"] == "replace"
}

// includeEarlierRows makes the report of a write also describe the personal data in the rows that the write leaves in
// place. The leader does this before it proposes the report, so that replicas of all releases store the same entry.
func (u *datasetUse) includeEarlierRows(r barn.Reader, pending []datasetUse) error {
	if !u.Written || u.replaces {
		return nil
	}
	last, marks, err := earlierRows(r, u.Herd, u.URI, pending)
	if err := cmp.Or(err, u.includeAddedColumns(r)); err != nil {
		return err
	}
	u.Masked = u.Masked && !slices.ContainsFunc(last.Fields, func(f plan.Field) bool {
		return !last.Masked || f.PII == "" && markOf(u.Fields, f.Name) != nil
	})
	if u.Masked {
		return nil
	}
	for i, f := range u.Fields {
		if mark := markOf(marks, f.Name); mark != nil && f.PII == "" {
			u.Fields = slices.Clone(u.Fields) // They belong to a cached plan.
			u.Fields[i].PII, u.Fields[i].Mask = mark.PII, mark.Mask
		}
	}
	return nil
}

// includeAddedColumns adds those columns of a partitioned table that only other partitions have.
func (u *datasetUse) includeAddedColumns(r barn.Reader) error {
	name, isTable := strings.CutPrefix(u.URI, plan.TableScheme)
	if !isTable || len(u.Fields) == 0 {
		return nil
	}
	t, _, err := metastore.Find(r, metastore.Name{Herd: u.Herd, Table: name})
	for _, f := range t.Schema.Fields {
		if f.Optional && plan.FieldIndex(u.Fields, f.Name) < 0 {
			u.Fields = append(slices.Clip(u.Fields), f)
		}
	}
	return err
}

// earlierRows returns the last description of a dataset, and the columns whose marks apply to its rows.
func earlierRows(r barn.Reader, herd, uri string, pending []datasetUse) (last Report, marks []plan.Field, err error) {
	e, ok, err := entries.Get(r, governance.DatasetKey(governance.DatasetID(herd, uri)))
	if ok && err == nil {
		last = Report{Fields: e.Current.Fields, Masked: e.Masked}
		marks, err = e.reportedColumns(r)
	}
	for i := range pending {
		p := &pending[i]
		if p.Herd != herd || p.URI != uri || len(p.Fields) == 0 || !p.Written && len(last.Fields) > 0 {
			continue
		}
		if last = p.Report; p.replaces {
			marks = nil
		}
		if !p.Masked {
			marks = addMarks(marks, p.Fields)
		}
	}
	return last, marks, err
}
