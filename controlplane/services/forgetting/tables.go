package forgetting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const cmdReplaceTableFile = "forgetting.replace_table_file"

// tableFileReplacement is the payload of cmdReplaceTableFile.
type tableFileReplacement struct {
	metastore.Name
	Partition string         `json:"partition,omitempty"`
	Old       string         `json:"old"`
	With      metastore.File `json:"with"`
}

func replaceTableFile(tx *barn.Tx, _ barn.Meta, p tableFileReplacement) (bool, error) {
	tx.Audit(map[string]string{"herd": p.Herd, "table": p.Table})
	err := metastore.ReplaceFile(tx, p.Name, p.Partition, p.Old, p.With)
	return true, cmp.Or(err, artifacts.Erase(tx, p.Old), recordReplacement(tx, replacement{Name: p.Name, Partition: p.Partition, Old: p.Old, With: p.With}))
}

// searchTables searches all versions of the herd's tables. It must follow the runs, whose commits add files to the tables.
func (w *sweep) searchTables(ctx context.Context) error {
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	all, err := metastore.List(v, w.record.Herd)
	if err != nil {
		return err
	}
	for i := range all {
		failure := errs.Wrap("table "+all[i].Table, w.searchUntilStable(ctx, v, all[i]))
		if err := w.reportFailure(ctx, "", failure, "repeat the command, or drop the table"); err != nil {
			return err
		}
	}
	return nil
}

// reportLateReaders reports the runs that began during the search, and so may have copied the subject from a table or from
// the annotations in which it was found.
func (w *sweep) reportLateReaders(ctx context.Context) error {
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	for _, id := range runIDs(v) {
		if w.searched[id] {
			continue
		}
		spec, _, err := model.ReadRun(v, op, id)
		if errors.Is(err, errs.NotFound) {
			continue
		}
		if err == nil && spec.Herd == w.record.Herd && w.readsFoundRows(&spec) {
			err = w.reportRemaining(id, "", "the run has read a table during the search; repeat the command after it has finished")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *sweep) readsFoundRows(spec *model.Spec) bool {
	return slices.ContainsFunc(spec.TableReads, func(read model.TableRead) bool { return w.foundInTables[metastore.NameIn(spec.Herd, read.Table).Table] }) ||
		w.record.Annotations > 0 && slices.ContainsFunc(spec.ConnectorSources, func(source model.Sink) bool { return source.URI == plan.AnnotationsURI })
}

// searchUntilStable searches a table again if a compaction has copied its rows meanwhile. A later compaction cannot bring
// the subject back, because it is refused once its files have been replaced.
func (w *sweep) searchUntilStable(ctx context.Context, v barn.View, t metastore.Table) error {
	for {
		if err := w.searchTable(ctx, v, &t); err != nil || w.dryRun {
			return err
		}
		var err error
		if v, err = w.h.Barn.View(ctx, barn.Linearizable); err != nil {
			return err
		}
		current, exists, err := metastore.Find(v, t.Name)
		if err != nil || !exists || current.Compacted == t.Compacted {
			return err
		}
		t = current
	}
}

func (w *sweep) searchTable(ctx context.Context, v barn.View, t *metastore.Table) error {
	uri := plan.TableScheme + t.Table
	history, err := t.History(v)
	if err != nil {
		return err
	}
	marks, err := catalog.PersonalColumns(v, t.Herd, uri)
	if err != nil {
		return err
	}
	for _, e := range history { // A later version may have marked a column of earlier files.
		if e.Version.Schema != nil {
			marks = append(marks, e.Schema.Marks()...)
		}
	}
	groups, err := fileGroups(v, t, history)
	if err != nil {
		return err
	}
	finding, isCleaned := &v1.ForgetResponse{Place: uri}, map[string]bool{}
	var similar int64
	for _, g := range groups {
		filter := w.sinkFilter(ctx, rewrite.Request{Sink: g.schema.Sink(t.Table), Fields: g.schema.WithMarks(marks).Fields})
		for _, f := range g.files {
			if filter == nil || f.Rows == 0 || isCleaned[f.Digest] {
				continue
			}
			n, err := w.cleanTableFile(ctx, tableFileReplacement{Name: t.Name, Partition: g.partition, Old: f.Digest}, filter)
			if err != nil {
				return err
			}
			isCleaned[f.Digest], finding.Rows = true, finding.Rows+n.Dropped
			w.record.OutputRows += n.Dropped
			similar += n.Similar
			w.foundInTables[t.Table] = w.foundInTables[t.Table] || n.Dropped > 0
		}
	}
	if similar > 0 {
		finding.Remains = fmt.Sprintf(keptRowsNote, similar)
	} else if finding.Rows == 0 {
		return nil
	}
	return w.send(finding)
}

// fileGroup holds files of a table that were written together.
type fileGroup struct {
	schema    table.Schema
	partition string
	files     []metastore.File
}

func fileGroups(v barn.View, t *metastore.Table, history []metastore.Entry) (groups []fileGroup, _ error) {
	for _, e := range history {
		if len(e.Files) > 0 {
			groups = append(groups, fileGroup{schema: e.Schema, files: e.Files})
		}
	}
	partitions, err := metastore.Partitions(v, t.Name)
	for _, p := range partitions {
		for _, c := range p.Contents {
			groups = append(groups, fileGroup{t.Schema, p.Name, c.Files})
		}
	}
	return groups, err
}

// cleanTableFile completes and proposes a replacement, if the file has rows to drop.
func (w *sweep) cleanTableFile(ctx context.Context, r tableFileReplacement, filter rowFilter) (tally, error) {
	res, clean, err := w.copyBlob(ctx, r.Old, filter, false)
	if err == nil && clean != nil {
		r.With = metastore.File{Digest: clean.Digest, Rows: res.Kept, Bytes: clean.Size}
		err = w.h.Propose(ctx, cmdReplaceTableFile, r, "", nil)
	}
	return res, err
}
