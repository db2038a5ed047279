package catalog

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Limits on one ingestion batch.
const (
	maxIngestRuns  = 512
	maxIngestBytes = barn.MaxEntry - 64<<10
)

// ingestBatch is the payload of cmdLearn.
type ingestBatch struct {
	Uses      []datasetUse        `json:"uses,omitempty"`
	Pipelines map[string]pipeline `json:"pipelines,omitempty"` // by pipelineKey
	Index     uint64              `json:"index,omitempty"`     // log index of the last record; 0 if another part of the batch follows
	// Marked lists the herds in which a use gives a known dataset a new mark, and Spread is a herd whose copies have got theirs.
	Marked []string `json:"marked,omitempty"`
	Spread string   `json:"spread,omitempty"`
}

// datasetUse records that a pipeline run read or wrote a dataset.
type datasetUse struct {
	Report
	User governance.DatasetUsage `json:"user"`

	replaces  bool     // the write left no earlier rows
	lateMarks []string // the columns whose marks the run did not have
}

func applyIngest(tx *barn.Tx, _ barn.Meta, b ingestBatch) (none, error) {
	// A run's lineage is missing if its herd was deleted after the batch was built.
	isDeleted := func(run string) bool { _, ok := tx.Get(governance.RecordPrefix + run); return !ok }
	for _, u := range b.Uses {
		if isDeleted(u.User.Run) {
			continue
		}
		if err := u.store(tx); err != nil {
			return none{}, err
		}
	}
	for _, key := range sortedKeys(b.Pipelines) {
		if isDeleted(b.Pipelines[key].Run) {
			continue
		}
		if err := pipelines.Put(tx, key, b.Pipelines[key]); err != nil {
			return none{}, err
		}
	}
	for _, herd := range b.Marked {
		if err := markedHerds.Put(tx, herd, herd); err != nil {
			return none{}, err
		}
	}
	if b.Spread != "" {
		markedHerds.Delete(tx, b.Spread)
	}
	if b.Index == 0 {
		return none{}, nil
	}
	return none{}, ingestedIndex.Put(tx, "", b.Index)
}

func (u *datasetUse) store(tx *barn.Tx) error {
	if err := Observe(tx, u.Report); err != nil {
		return err
	}
	name := governance.DatasetID(u.Herd, u.URI)
	if u.User.URI != u.URI {
		if err := governance.PutAlias(tx, governance.DatasetID(u.Herd, u.User.URI), name, u.Time); err != nil {
			return err
		}
	}
	if !u.Written {
		u.User.Fields = slices.Clone(u.Fields)
		for i := range u.User.Fields {
			u.User.Fields[i].GoName, u.User.Fields[i].Doc = "", ""
		}
	}
	return governance.PutDatasetUsage(tx, name, u.Written, u.User)
}

// ingestNext ingests the next batch of lineage records into the catalog, and reports whether more records may be
// pending.
func (s *Server) ingestNext(ctx context.Context) (more bool, err error) {
	select {
	case s.ingestLock <- struct{}{}:
		defer func() { <-s.ingestLock }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	after, _, err := ingestedIndex.Get(v, "")
	if err != nil {
		return false, err
	}
	if after > v.Index() { // the state was restored from another cluster's backup
		after = 0
	}
	batch, err := s.records.Next(ctx, v, after, maxIngestRuns)
	if err != nil || len(batch) == 0 {
		return false, err
	}
	b := ingestBatch{Pipelines: map[string]pipeline{}, Index: batch[len(batch)-1].Index}
	for _, c := range batch {
		if err := s.collectRun(ctx, v, strings.TrimPrefix(c.Key, governance.RecordPrefix), &b); err != nil {
			return false, err
		}
	}
	b.Uses = dedupeUses(b.Uses)
	if b.Marked, err = herdsWithNewMarks(v, b.Uses); err != nil {
		return false, err
	}
	return len(batch) >= maxIngestRuns, s.propose(ctx, b)
}

// collectRun adds the datasets of a run to a batch. If the run's bundle has been deleted, only the dataset names are
// known.
func (s *Server) collectRun(ctx context.Context, v barn.View, run string, b *ingestBatch) error {
	rec, _, err := governance.Find(v, run)
	if err != nil {
		return err
	}
	if _, ok, err := identity.ReadHerd(v, rec.Herd); err != nil || !ok {
		// Skip the runs of deleted herds, whose lineage release 0.1 did not remove.
		return err
	}
	var p *plan.Plan
	spec, ok, err := barn.Get[model.Spec](v, model.SpecPrefix+run)
	if ok && err == nil {
		if p, err = s.runs.Plan(ctx, spec.BundleDigest); IsBundleLost(err) {
			s.host.Log.Debug("cannot read a run's columns for the catalog", "run", run, "err", err)
			err = nil
		}
	}
	if err != nil {
		return err
	}
	var blocks []*plan.Block
	built := p
	if p != nil {
		marks, err := marksOf(v, &spec, p, b.Uses)
		if err != nil {
			return err
		}
		p = p.WithMarks(marks)
		blocks = governance.Blocks(p)
	}
	lastRun := pipeline{Time: rec.Time, Run: run, Bundle: spec.BundleDigest, Read: map[string]string{}, Written: map[string]string{}}
	isAdHoc := slices.ContainsFunc(rec.Nodes, func(n governance.Node) bool { return n.Written && plan.IsQueryResult(n.Name) })
	for i, n := range rec.Nodes {
		if n.Kind != governance.KindDataset {
			continue
		}
		u := datasetUse{
			Herd: rec.Herd, URI: n.Name, Time: rec.Time, Reporter: governance.KindPipeline + " " + rec.Name, Written: n.Written,
			User: governance.DatasetUsage{Kind: governance.KindPipeline, Name: rec.Name, Run: run, Time: rec.Time, Succeeded: true, URI: n.Name, Template: n.Name, Digest: n.Digest},
		}
		if len(blocks) == len(rec.Nodes) {
			u.describe(p, dataset.PortOf(p, blocks[i], spec.Params))
			u.lateMarks = p.AddedMarks(built, u.Contract)
			u.Masked = p.WritesPII(blocks[i]) && (blocks[i].Mask || spec.Mask) && u.lateMarks == nil
		}
		// A user may save a printed result and upload it later. Its marks must then be found by its content.
		if isAdHoc && !(u.Written && slices.ContainsFunc(u.Fields, func(f plan.Field) bool { return f.PII != "" })) {
			continue
		}
		if len(u.URI) > dataset.MaxURI {
			s.host.Log.Warn("dataset omitted from the catalog: URI is too long", "run", run, "limit", dataset.MaxURI)
			continue
		}
		if err := u.includeEarlierRows(v, b.Uses); err != nil {
			return err
		}
		b.Uses, lastRun.datasets(n.Written)[u.User.Template] = append(b.Uses, u), u.URI
	}
	if !isAdHoc {
		b.Pipelines[pipelineKey(rec.Herd, rec.Name)] = lastRun
	}
	return nil
}

// IsBundleLost reports whether an error from reading a run's bundle is permanent. Retrying after a permanent error
// would block all later runs.
func IsBundleLost(err error) bool {
	return errs.IsAny(err, errs.NotFound, errs.Invalid, errs.Corrupt, errs.Unimplemented)
}

func (u *datasetUse) describe(p *plan.Plan, port dataset.Port) {
	if fileSupplied := !u.Written && u.User.Digest != ""; port.Block.Connector != nil && !fileSupplied { // a run may supply a file in place of a connector source
		u.URI = port.URI
	}
	u.User.Template, u.Contract, u.Fields = port.Block.URI, port.Schema.Name, port.StoredFields()
	u.replaces = u.Written && replacesAllRows(port)
	if port.Schema.About != nil {
		u.About = *port.Schema.About
	}
	if u.About.Owner == "" && u.Written {
		u.About.Owner = p.Owner
	}
}

// dedupeUses removes repeated uses. If one pipeline reports the same columns for a dataset several times, only the
// first and the last report are kept.
func dedupeUses(uses []datasetUse) (out []datasetUse) {
	type key struct {
		herd, uri, reporter string
		written             bool
		fields              *plan.Field // compared by pointer; runs of the same bundle share one plan
	}
	keyOf := func(u *datasetUse) key {
		k := key{u.Herd, u.URI, u.Reporter, u.Written, nil}
		if len(u.Fields) > 0 {
			k.fields = &u.Fields[0]
		}
		return k
	}
	last, seen := map[key]int{}, map[key]bool{}
	for i := range uses {
		last[keyOf(&uses[i])] = i
	}
	for i := range uses {
		if k := keyOf(&uses[i]); !seen[k] || last[k] == i {
			seen[k], out = true, append(out, uses[i])
		}
	}
	return out
}

// propose writes a batch to Barn, and splits it into several Raft entries if it is too large for one. Only the last
// entry advances the cursor.
func (s *Server) propose(ctx context.Context, b ingestBatch) error {
	payload, err := json.Marshal(b)
	if err != nil {
		return errs.E(errs.Internal, "encode "+cmdLearn, "%w", err)
	}
	first, second := ingestBatch{}, b
	switch half := (len(b.Uses) + 1) / 2; {
	case len(payload) <= maxIngestBytes:
		_, err = s.host.Barn.Propose(ctx, barn.Command{Kind: cmdLearn, Version: 1, Payload: payload, Principal: principal, Time: time.Now()})
		return err
	case len(b.Uses) > 1 || len(b.Uses) == 1 && len(b.Pipelines) > 0:
		first.Uses, second.Uses = b.Uses[:half], b.Uses[half:]
		first.Marked = b.Marked
	case len(b.Pipelines) > 1:
		key := sortedKeys(b.Pipelines)[0]
		first.Pipelines = map[string]pipeline{key: b.Pipelines[key]}
		delete(second.Pipelines, key)
	default:
		s.host.Log.Warn("dataset or pipeline omitted from the catalog: record is too large", "bytes", len(payload), "limit", maxIngestBytes)
		return s.propose(ctx, ingestBatch{Index: b.Index, Spread: b.Spread})
	}
	if err := s.propose(ctx, first); err != nil {
		return err
	}
	return s.propose(ctx, second)
}
