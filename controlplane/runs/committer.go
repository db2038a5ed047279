package runs

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
)

// committer commits runs whose regions are all done. Once a run is in the committing phase, this leader or its
// successor retries the commit until it succeeds.
type committer struct {
	t        *term
	mu       sync.Mutex
	inFlight map[string]bool
	wg       sync.WaitGroup
}

const commitRetry = 500 * time.Millisecond

// scan starts a commit for every run that is in the committing phase in v.
func (c *committer) scan(ctx context.Context, v barn.View) {
	for id := range barn.Names(v, model.LivePrefix) {
		if val, ok := v.Get(model.StatePrefix + id); ok {
			c.handleState(ctx, id, val.Data)
		}
	}
}

// handleState receives a run's new state in encoded form. It starts a commit if the run is in the committing phase.
func (c *committer) handleState(ctx context.Context, run string, data []byte) {
	if !bytes.Contains(data, []byte(model.RunCommitting)) {
		return // the common case; skip decoding
	}
	var st model.State
	if err := json.Unmarshal(data, &st); err != nil {
		c.t.m.log.Error("cannot decode run state", "run", run, "err", err)
		return
	}
	if st.Phase != model.RunCommitting {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inFlight[run] {
		return
	}
	c.inFlight[run] = true
	c.wg.Go(func() {
		defer func() {
			c.mu.Lock()
			delete(c.inFlight, run)
			c.mu.Unlock()
		}()
		for {
			err := c.t.m.commit(ctx, run)
			if err == nil || ctx.Err() != nil {
				return
			}
			c.t.m.log.Warn("cannot commit run; retrying", "run", run, "err", err)
			if retry.Sleep(ctx, c.t.m.cfg.TimeScale.Apply(commitRetry)) != nil {
				return
			}
		}
	})
}

// HoldPart records a part that a node has uploaded for a running slice.
func (m *Manager) HoldPart(ctx context.Context, node string, req *apiv1.HoldPartRequest) error {
	key, part := req.GetKey(), req.GetPart()
	if err := artifacts.CheckDigest("hold part", part.GetDigest()); err != nil {
		return err
	}
	hold := lifecycle.PartHold{Node: node, Run: key.GetRun(), Slice: key.GetSlice(), Epoch: key.GetEpoch(), Block: part.GetBlock(), Digest: part.GetDigest()}
	return m.propose(ctx, "node:"+node, lifecycle.CmdHoldPart, "", false, hold, nil)
}

// commit proposes CmdCommit for a run, after ensuring that every part in the manifest is stored on a majority of the
// control nodes.
func (m *Manager) commit(ctx context.Context, run string) error {
	const op = "commit run"
	v, err := m.localView(ctx)
	if err != nil {
		return err
	}
	spec, st, err := m.tables.Run(v, op, run)
	if err != nil {
		return err
	}
	if st.Phase != model.RunCommitting {
		return nil
	}
	cmd, err := lifecycle.BuildManifest(&m.tables, v, run, &st)
	if err != nil {
		return err
	}
	if cmd.Quality, err = m.evaluateQuality(ctx, v, spec); err == nil {
		err = m.checkRejections(ctx, v, spec)
	}
	if errors.Is(err, errs.Invalid) {
		return m.propose(ctx, lifecycle.Principal, lifecycle.CmdFail, "", true, lifecycle.Failure{Run: run, Reason: err.Error(), Hint: errs.HintOf(err), Quality: cmd.Quality}, nil)
	} else if err != nil {
		return err
	}
	for _, p := range cmd.Parts {
		if err := m.cfg.Blobs.EnsureDurable(ctx, p.Digest); err != nil {
			if errors.Is(err, errs.NotFound) { // no copy exists, so retrying cannot help
				return m.propose(ctx, lifecycle.Principal, lifecycle.CmdFail, "", true, lifecycle.Failure{
					Run: run, Reason: "part " + p.Digest + " of " + p.Block + " is lost: " + err.Error(), Hint: "run the pipeline again",
				}, nil)
			}
			return errs.Wrap(op, err)
		}
	}
	if m.cfg.Lineage != nil {
		if cmd.Lineage, err = m.lineage(ctx, v, spec, &cmd); err != nil {
			return errs.Wrap(op, err)
		}
	}
	if m.catalog != nil && len(spec.Dependencies) > 0 { // Their PII marks must apply as soon as the outputs are visible.
		m.catalog.CatchUp(ctx)
	}
	if slices.ContainsFunc(spec.Sinks, func(s model.Sink) bool { return strings.HasPrefix(s.URI, plan.TableScheme) }) {
		p, err := m.planOfRows(ctx, v, spec)
		if err != nil {
			return errs.Wrap(op, err)
		}
		if cmd.Tables, err = tableWrites(spec, p.built, p.marked); err != nil {
			return errs.Wrap(op, err)
		}
	}
	if err := fault.Hit("runs.commit.before", spec.Herd); err != nil {
		return err
	}
	err = m.propose(ctx, lifecycle.Principal, lifecycle.CmdCommit, "", false, cmd, nil)
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Field == lifecycle.FieldPosition {
		return m.propose(ctx, lifecycle.Principal, lifecycle.CmdFail, "", true, lifecycle.Failure{Run: run, Reason: e.Err.Error(), Hint: e.Hint}, nil)
	}
	if errors.Is(err, errs.Invalid) { // for example, too large for one entry; retrying cannot help
		return m.propose(ctx, lifecycle.Principal, lifecycle.CmdFail, "", true, lifecycle.Failure{
			Run: run, Reason: "cannot record the run's outputs: " + err.Error(), Hint: errs.HintOf(err),
		}, nil)
	}
	if err != nil {
		return err
	}
	m.log.Info("run succeeded", "run", run)
	return fault.Hit("runs.commit.after", spec.Herd)
}

// checkRejections applies quality.CheckRejections. A file output replaces nothing, because each run has its own.
func (m *Manager) checkRejections(ctx context.Context, r barn.Reader, spec *model.Spec) error {
	if spec.Stream != nil || !slices.ContainsFunc(spec.Sinks, func(s model.Sink) bool { return s.Rejected }) {
		return nil
	}
	all, err := m.tables.AllSlices(r, spec.ID)
	if err != nil {
		return err
	}
	totals, hasRejections := map[string]quality.Rejections{}, false
	for name, c := range sumCounts(all) {
		totals[name] = quality.Rejections{In: c.In, Out: c.Out, ByKind: c.Rejected, Why: c.TopReason}
		hasRejections = hasRejections || c.Out == 0 && len(c.Rejected) > 0
	}
	if !hasRejections {
		return nil
	}
	p, err := m.plan(ctx, "check rejected rows", spec.BundleDigest)
	if err != nil {
		return err
	}
	return quality.CheckRejections(p, totals, func(b *plan.Block) bool { return b.Connector != nil || b.ManagedTable() != "" })
}

func (m *Manager) lineage(ctx context.Context, r barn.Reader, spec *model.Spec, cmd *lifecycle.Manifest) (json.RawMessage, error) {
	p, err := m.plan(ctx, "record lineage", spec.BundleDigest)
	if err != nil {
		return nil, err
	}
	all, err := m.tables.AllSlices(r, spec.ID)
	if err != nil {
		return nil, err
	}
	o := Outcome{Spec: *spec, Plan: p, Counts: sumCounts(all), Parts: cmd.Parts, Ended: time.Now()}
	if s, err := m.tables.StreamOf(r, spec); err != nil {
		return nil, err
	} else if s != nil {
		o.Counts = s.Progress.Totals()
	}
	o.Writers = map[string][]string{}
	for _, read := range spec.TableReads {
		if o.Writers[read.Block], err = metastore.Writers(r, spec, read); err != nil {
			return nil, err
		}
	}
	return m.cfg.Lineage(o)
}

// kindRefused is the rejection kind of rows that an external system refused during publishing (sdk.KindRefused).
const kindRefused = "refused"

// sumCounts adds up each block's counts across slices.
func sumCounts(all []model.NamedSlice) map[string]model.Count {
	out := map[string]model.Count{}
	for _, s := range all {
		for b, c := range s.Counts {
			t := out[b]
			t.In, t.Out, t.Bytes = t.In+c.In, t.Out+c.Out, t.Bytes+c.Bytes
			if c.Snapshot != "" {
				t.Snapshot = c.Snapshot
			}
			t.Usage.BusyMicros += c.Usage.BusyMicros
			t.Usage.Memory += c.Usage.Memory
			t.Usage.Spilled += c.Usage.Spilled
			if c.TopReasonRows > t.TopReasonRows || c.TopReasonRows == t.TopReasonRows && c.TopReason < t.TopReason {
				t.TopReason, t.TopReasonRows = c.TopReason, c.TopReasonRows
			}
			t.Out -= c.Rejected[kindRefused] // the sink counted these rows as written
			for k, n := range c.Rejected {
				mapsx.Init(&t.Rejected)
				t.Rejected[k] += n
			}
			out[b] = t
		}
	}
	return out
}
