package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/dataset"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Bounds of one batch of learning.
const (
	learnRuns  = 512
	learnBytes = barn.MaxEntry - 64<<10
)

// lesson is the payload of cmdLearn.
type lesson struct {
	Uses      []use               `json:"uses,omitempty"`
	Pipelines map[string]pipeline `json:"pipelines,omitempty"` // by key
	Index     uint64              `json:"index,omitempty"`     // of the last record in it; 0: another part follows
}

// use is a dataset of a pipeline's run.
type use struct {
	Report
	User governance.User `json:"user"`
}

func learn(tx *barn.Tx, _ barn.Meta, l lesson) (none, error) {
	// The lineage of a run is gone if its herd was deleted after the lesson was made.
	gone := func(run string) bool { _, ok := tx.Get(governance.RecordPrefix + run); return !ok }
	for _, u := range l.Uses {
		if gone(u.User.Run) {
			continue
		}
		if err := u.store(tx); err != nil {
			return none{}, err
		}
	}
	for _, key := range sortedKeys(l.Pipelines) {
		if gone(l.Pipelines[key].Run) {
			continue
		}
		if err := pipelines.Put(tx, key, l.Pipelines[key]); err != nil {
			return none{}, err
		}
	}
	if l.Index == 0 {
		return none{}, nil
	}
	return none{}, learned.Put(tx, "", l.Index)
}

func (u *use) store(tx *barn.Tx) error {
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
	return governance.PutUser(tx, name, u.Written, u.User)
}

// learnBatch reads the next lineage records into the catalog, and reports whether more may wait.
func (s *Server) learnBatch(ctx context.Context) (more bool, err error) {
	select {
	case s.learning <- struct{}{}:
		defer func() { <-s.learning }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil || v.StateVersion() < since {
		return false, err
	}
	after, _, err := learned.Get(v, "")
	if err != nil {
		return false, err
	}
	if after > v.Index() { // the state comes from the backup of another cluster
		after = 0
	}
	batch, err := s.records.Next(ctx, v, after, learnRuns)
	if err != nil || len(batch) == 0 {
		return false, err
	}
	l := lesson{Pipelines: map[string]pipeline{}, Index: batch[len(batch)-1].Index}
	for _, c := range batch {
		if err := s.study(ctx, v, strings.TrimPrefix(c.Key, governance.RecordPrefix), &l); err != nil {
			return false, err
		}
	}
	l.Uses = withoutRepeats(l.Uses)
	return len(batch) >= learnRuns, s.propose(ctx, l)
}

// study adds the datasets of a run to a lesson. Of a run whose bundle is deleted only their names are known.
func (s *Server) study(ctx context.Context, v barn.View, run string, l *lesson) error {
	rec, _, err := governance.Find(v, run)
	if err != nil {
		return err
	}
	if _, ok, err := identity.ReadHerd(v, rec.Herd); err != nil || !ok { // The first release kept the lineage of a deleted herd.
		return err
	}
	var p *plan.Plan
	spec, ok, err := model.Get[model.Spec](v, model.SpecPrefix+run)
	if ok && err == nil {
		if p, err = s.runs.Plan(ctx, spec.BundleDigest); Lost(err) {
			s.host.Log.Debug("the catalog learns no columns from a run", "run", run, "err", err)
			err = nil
		}
	}
	if err != nil {
		return err
	}
	var blocks []*plan.Block
	if p != nil {
		blocks = governance.Blocks(p)
	}
	last := pipeline{Time: rec.Time, Run: run, Bundle: spec.BundleDigest, Read: map[string]string{}, Written: map[string]string{}}
	for i, n := range rec.Nodes {
		if n.Kind != governance.KindDataset {
			continue
		}
		u := use{
			Report{Herd: rec.Herd, URI: n.Name, Time: rec.Time, Reporter: governance.KindPipeline + " " + rec.Name, Written: n.Written},
			governance.User{Kind: governance.KindPipeline, Name: rec.Name, Run: run, Time: rec.Time, Done: true, URI: n.Name, Template: n.Name, Digest: n.Digest},
		}
		if len(blocks) == len(rec.Nodes) {
			u.describe(p, dataset.PortOf(p, blocks[i], spec.Params))
			u.Masked = p.WritesPII(blocks[i]) && (blocks[i].Mask || spec.Mask)
		}
		if len(u.URI) > dataset.MaxURI {
			s.host.Log.Warn("a dataset is left out of the catalog, because its URI is too long", "run", run, "limit", dataset.MaxURI)
			continue
		}
		l.Uses, last.datasets(n.Written)[u.User.Template] = append(l.Uses, u), u.URI
	}
	l.Pipelines[pipelineKey(rec.Herd, rec.Name)] = last
	return nil
}

// Lost reports whether an error about a run's bundle will stay, so that waiting for the bundle would hold back all later runs.
func Lost(err error) bool {
	return errors.Is(err, errs.NotFound) || errors.Is(err, errs.Invalid) || errors.Is(err, errs.Corrupt) || errors.Is(err, errs.Unimplemented)
}

func (u *use) describe(p *plan.Plan, port dataset.Port) {
	if given := !u.Written && u.User.Digest != ""; port.Block.Outside != nil && !given { // a file may be given in place of a connector's source
		u.URI = port.URI
	}
	u.User.Template, u.Contract, u.Fields = port.Block.URI, port.Schema.Name, port.Schema.Fields
	if port.Schema.About != nil {
		u.About = *port.Schema.About
	}
	if u.About.Owner == "" && u.Written {
		u.About.Owner = p.Owner
	}
}

// withoutRepeats keeps only the first and the last of the uses by which one pipeline reports the same columns.
func withoutRepeats(uses []use) (out []use) {
	type key struct {
		herd, uri, reporter string
		written             bool
		fields              *plan.Field // runs of one bundle share the plan
	}
	keyOf := func(u *use) key {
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

// propose records a lesson, in several entries if it is too large for one. Only the last of them moves the cursor.
func (s *Server) propose(ctx context.Context, l lesson) error {
	payload, err := json.Marshal(l)
	if err != nil {
		return errs.E(errs.Internal, "encode "+cmdLearn, "%w", err)
	}
	first, rest := lesson{}, l
	switch half := (len(l.Uses) + 1) / 2; {
	case len(payload) <= learnBytes:
		_, err = s.host.Barn.Propose(ctx, barn.Command{Kind: cmdLearn, Version: 1, Payload: payload, Principal: principal, Time: time.Now()})
		return err
	case len(l.Uses) > 1 || len(l.Uses) == 1 && len(l.Pipelines) > 0:
		first.Uses, rest.Uses = l.Uses[:half], l.Uses[half:]
	case len(l.Pipelines) > 1:
		key := sortedKeys(l.Pipelines)[0]
		first.Pipelines = map[string]pipeline{key: l.Pipelines[key]}
		delete(rest.Pipelines, key)
	default:
		s.host.Log.Warn("a dataset or pipeline is left out of the catalog, because it is too large", "bytes", len(payload), "limit", learnBytes)
		return s.propose(ctx, lesson{Index: l.Index})
	}
	if err := s.propose(ctx, first); err != nil {
		return err
	}
	return s.propose(ctx, rest)
}
