package placement

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicechan"
)

// pass runs one scheduling pass. It evicts regions from draining nodes, cancels stranded runs, places the regions
// that fit, preempts others, and adds and stops workers. retry is true if a group was rejected, which means that the placer's state is out of
// date.
func (p *placer) pass(ctx context.Context) (retry bool, err error) {
	v, err := p.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	if err := p.advance(v, time.Now()); err != nil {
		return false, err
	}
	if err := errors.Join(p.drain(ctx), p.enforceBudgets(ctx, v)); err != nil {
		return false, err
	}
	for _, run := range slices.Sorted(maps.Keys(p.stranded)) {
		if err := p.cfg.Propose(ctx, lifecycle.CmdCancel, true, lifecycle.Cancellation{Run: run}, nil); err != nil && !errors.Is(err, errs.NotFound) {
			return false, err
		}
		delete(p.stranded, run)
	}
	if err := p.enlarge(v); err != nil {
		return false, err
	}
	p.unbalanced = false
	workers, err := p.balance(v)
	if err != nil {
		return false, err
	}
	evaluated, placed, unplaced := p.waiting.pass(p.st)
	if p.decisions != nil {
		p.decisions.recordPass(time.Now(), evaluated, placed, unplaced)
	}
	for len(placed) > 0 {
		n, refused := entryBatchSize(placed), false
		refused, err = p.propose(ctx, placed[:n], err)
		placed, retry = placed[n:], retry || refused || err != nil
	}
	if err != nil {
		return retry, err
	}
	refused, err := p.changeWorkers(ctx, workers)
	return retry || refused, errors.Join(err, p.preempt(ctx, v), p.shrink(v))
}

// entryBatchSize returns how many of the leading placements fit into one entry. The result is at least 1.
func entryBatchSize(placed []scheduler.Placement) (n int) {
	for size := 0; n < min(len(placed), groupsPerEntry) && size < slicesPerEntry; n++ {
		size += len(placed[n].Assign)
	}
	return n
}

// propose submits a batch of placements. It requeues every group whose placement was rejected or has an unknown
// outcome. If such a group was in fact placed, proposing it again is harmless, because the second proposal is
// rejected. prevErr is the error of the previous batch; if it is set, this batch is requeued without being proposed.
func (p *placer) propose(ctx context.Context, batch []scheduler.Placement, prevErr error) (refused bool, err error) {
	var cmd lifecycle.Placement
	for _, pl := range batch {
		k := regionKey{pl.Run, pl.Region}
		g := lifecycle.PlacedGroup{Run: pl.Run, Region: pl.Region, Epoch: p.queued[k], Assign: pl.Assign, Tasks: pl.Tasks}
		if size, ok := p.sizes[k]; ok {
			g.Size = &size
		}
		cmd.Groups = append(cmd.Groups, g)
		delete(p.queued, k)
		delete(p.sizes, k)
	}
	var res lifecycle.PlacementResult
	perr := prevErr
	if perr == nil {
		perr = p.cfg.Propose(ctx, lifecycle.CmdPlace, false, cmd, &res)
	}
	v, err := p.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, errors.Join(perr, err)
	}
	for i, g := range cmd.Groups {
		k := regionKey{g.Run, g.Region}
		if perr == nil && res.Refused[i] == "" {
			p.proposed[k] = g.Epoch
			continue
		}
		if perr == nil {
			refused = true
			p.cfg.Log.Info("placement rejected", "run", g.Run, "region", g.Region, "why", res.Refused[i])
		}
		if err := p.enqueue(v, k, g.Epoch); err != nil {
			return refused, errors.Join(perr, err)
		}
		p.waiting.invalidate() // the requeued group may be behind groups that are cached as not fitting
	}
	return refused, perr
}

// drain evicts regions that have slices on nodes that are draining or in maintenance, a few at a time.
func (p *placer) drain(ctx context.Context) error {
	reasons := map[string]string{}
	for name, window := range p.inMaintenance {
		reasons[name] = "is in maintenance window " + window
	}
	for name := range p.draining {
		ns := p.nodes[name]
		reasons[name] = "is being drained: " + ns.WhyDraining()
	}
	for name, reason := range mapsx.Sorted(reasons) {
		moving := map[string]bool{}
		evictions := map[string]lifecycle.Eviction{}
		for key, pl := range p.placed[name] {
			// balance stops workers. A drain waits for a coordinator or a home, because moving it would restart the whole run.
			if pl.Program || pl.Role == slicechan.RoleWorker || (pl.Role == slicechan.RoleCoordinator || pl.Role == slicechan.RoleHome) && p.inMaintenance[name] == "" {
				continue
			}
			run, _, _ := strings.Cut(key, "/")
			id := model.RegionID(run, pl.Region)
			if pl.Stop {
				moving[id] = true
				continue
			}
			evictions[id] = lifecycle.Eviction{Run: run, Region: pl.Region, Epoch: pl.Epoch, Reason: "node " + name + " " + reason}
		}
		for id, eviction := range mapsx.Sorted(evictions) {
			if len(moving) >= maxConcurrentEvictions {
				break
			}
			if err := p.cfg.Propose(ctx, lifecycle.CmdEvict, true, eviction, nil); err != nil {
				return err
			}
			moving[id] = true
		}
	}
	return nil
}
