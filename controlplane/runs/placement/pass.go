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
)

// pass places what may have found a place, preempts jobs, and moves what is on draining
// nodes. again: a group was refused, so the state is behind.
func (p *placer) pass(ctx context.Context) (again bool, err error) {
	v, err := p.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	if err := p.advance(v, time.Now()); err != nil {
		return false, err
	}
	if err := p.drain(ctx); err != nil {
		return false, err
	}
	for _, run := range slices.Sorted(maps.Keys(p.stranded)) {
		if err := p.cfg.Propose(ctx, lifecycle.CmdCancel, true, lifecycle.Cancellation{Run: run}, nil); err != nil && !errors.Is(err, errs.NotFound) {
			return false, err
		}
		delete(p.stranded, run)
	}
	asked, placed, unplaced := p.why.pass(p.st)
	if p.rec != nil {
		p.rec.pass(time.Now(), asked, placed, unplaced)
	}
	for len(placed) > 0 {
		n, refused := oneEntry(placed), false
		refused, err = p.propose(ctx, placed[:n], err)
		placed, again = placed[n:], again || refused || err != nil
	}
	if err != nil {
		return again, err
	}
	return again, p.preempt(ctx, v)
}

// oneEntry returns how many of the first placements go into one entry, at least one.
func oneEntry(placed []scheduler.Placement) (n int) {
	for size := 0; n < min(len(placed), groupsPerEntry) && size < slicesPerEntry; n++ {
		size += len(placed[n].Assign)
	}
	return n
}

// propose has the state machine place what a pass decided, and puts back what it refused.
// Whatever is not known to be placed waits on: to ask twice costs a refusal. before is the
// error of the batch before: then this one is not tried.
func (p *placer) propose(ctx context.Context, batch []scheduler.Placement, before error) (refused bool, err error) {
	var cmd lifecycle.Placement
	for _, pl := range batch {
		k := regionKey{pl.Run, pl.Region}
		cmd.Groups = append(cmd.Groups, lifecycle.PlacedGroup{Run: pl.Run, Region: pl.Region, Epoch: p.waits[k], Assign: pl.Assign})
		delete(p.waits, k)
	}
	var res lifecycle.PlacementResult
	perr := before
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
			p.cfg.Log.Info("placement refused", "run", g.Run, "region", g.Region, "why", res.Refused[i])
		}
		if err := p.wait(v, k, g.Epoch); err != nil {
			return refused, errors.Join(perr, err)
		}
		p.why.freed() // what is put back may wait behind groups that are known not to fit
	}
	return refused, perr
}

// drain stops regions that have slices on nodes that are drained or maintained, a few at a time.
func (p *placer) drain(ctx context.Context) error {
	why := map[string]string{}
	for name, window := range p.maintained {
		why[name] = "is in maintenance window " + window
	}
	for name := range p.draining {
		why[name] = "is drained: " + p.nodes[name].DrainReason
	}
	for _, name := range slices.Sorted(maps.Keys(why)) {
		moving := map[string]bool{}
		waits := map[string]lifecycle.Eviction{}
		for key, pl := range p.placed[name] {
			if pl.Program {
				continue
			}
			run, _, _ := strings.Cut(key, "/")
			id := model.RegionID(run, pl.Region)
			if pl.Stop {
				moving[id] = true
				continue
			}
			waits[id] = lifecycle.Eviction{Run: run, Region: pl.Region, Epoch: pl.Epoch, Why: "node " + name + " " + why[name]}
		}
		for _, id := range slices.Sorted(maps.Keys(waits)) {
			if len(moving) >= drainAtOnce {
				break
			}
			if err := p.cfg.Propose(ctx, lifecycle.CmdEvict, true, waits[id], nil); err != nil {
				return err
			}
			moving[id] = true
		}
	}
	return nil
}
