package placement

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
)

// noteBudgets prepares the next pass for new balances. A balance can grow without any event, by decay or in a new period.
func (p *placer) noteBudgets(budgets scheduler.Budgets) {
	for _, left := range budgets.Balances {
		p.budgetsDue = p.budgetsDue || min(left[0], left[1]) <= 0
	}
	if p.waiting != nil && p.policy != nil && !maps.Equal(budgets.Balances, p.policy.Budgets.Balances) {
		p.waiting.invalidate()
	}
}

// enforceBudgets stops the regions that started without a time limit and whose budget is used up. A stream waits, and later
// continues from its checkpoint. Any other run ends, because it would start from the beginning and use up the next
// budget too. A region with a time limit was paid for when it started.
//
// A budget is not enforced while it pays for a slice whose node may be holding an exit, because it may get a refund.
func (p *placer) enforceBudgets(ctx context.Context, v barn.View) error {
	if !p.budgetsDue {
		return nil
	}
	stops := map[regionKey]lifecycle.Preemption{}
	budgetOf, provisional := map[regionKey]string{}, map[string]bool{}
	for node, onNode := range p.placed {
		for key, pl := range onNode {
			run, slice, _ := strings.Cut(key, "/")
			spec, err := p.cfg.Tables.Spec(v, run)
			if errors.Is(err, errs.NotFound) { // The view is ahead of the placer.
				continue
			} else if err != nil {
				return err
			}
			sl := spec.Slice(slice)
			if sl == nil { // A requeued job can have fewer slices than its last attempt.
				continue
			}
			t := spec.TermsOf(sl)
			if t != nil && !p.cfg.ReportedUntil(node, time.Unix(pl.Started, 0), p.policyRead) {
				for _, name := range scheduler.BudgetNames(pl.Herd, t) {
					provisional[name] = true
				}
			}
			if t == nil || t.Limit > 0 && !pl.Unpaid || t.NoPreempt || pl.Stop || spec.IsWorker(slice) {
				continue
			}
			if name := p.policy.Budgets.UsedUp(pl.Herd, t, pl.Billed(spec, slice)); name != "" {
				budgetOf[regionKey{run, pl.Region}] = name
				stops[regionKey{run, pl.Region}] = lifecycle.Preemption{Run: run, Region: pl.Region, Epoch: pl.Epoch, Cancel: spec.Stream == nil, Reason: "budget " + name + lifecycle.BudgetUsedUp}
			}
		}
	}
	for region, stop := range stops {
		if provisional[budgetOf[region]] {
			continue
		}
		if err := p.cfg.Propose(ctx, lifecycle.CmdPreempt, true, stop, nil); err != nil {
			return err
		}
	}
	p.budgetsDue = false
	return nil
}
