package llm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/plan"
)

// Admit refuses a run that names a provider which its herd lacks, has a budget in money without a price, or does not fit
// the herd's quota beside the programs of its providers.
func Admit(r model.Reader, s *model.Spec, p *plan.Plan) error {
	asks := false
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Asks() {
			asks = true
			if err := admitStep(r, s, b.Step.LLM); err != nil {
				return errs.Wrap("submit run: step "+b.Name, err)
			}
		}
	}
	if !asks {
		return nil
	}
	return admitPrograms(r, s)
}

func admitStep(r model.Reader, s *model.Spec, step *plan.LLM) error {
	p, providerErr := findProvider(r, s.Herd, step.Provider)
	name, nameErr := s.Expand(step.Model)
	text, err := s.Expand(step.Budget)
	if err := cmp.Or(providerErr, nameErr, err); err != nil || text == "" {
		return err
	}
	budget, err := llmhost.ParseBudget(text)
	if err != nil {
		return errs.E(errs.Invalid, "read the budget", "%w", err).WithField("params")
	}
	return p.CheckPrice(name, budget, llmhost.PriceHint(p.Name, name))
}

// admitPrograms refuses a region whose slices would wait for programs that the quota has no room for because of those slices.
func admitPrograms(r model.Reader, s *model.Spec) error {
	herd, _, herdErr := identity.ReadHerd(r, s.Herd)
	borrow, _, err := site.Allowance(r, s.Herd)
	if err := cmp.Or(herdErr, err); err != nil {
		return err
	}
	most := scheduler.ResourcesOf(herd.Quota()).Raised(borrow)
	needs, asked := make([]scheduler.Resources, s.Regions), make([][]string, s.Regions)
	for _, sl := range s.Slices {
		needs[sl.Region] = needs[sl.Region].Plus(sl.Needs)
		asked[sl.Region] = slices.AppendSeq(asked[sl.Region], maps.Values(sl.Providers))
	}
	for region, n := range needs {
		for _, provider := range slices.Compact(slices.Sorted(slices.Values(asked[region]))) {
			h, _, err := hostings.Get(r, s.Herd+"/"+provider)
			if err != nil {
				return err
			}
			if h.Program == nil {
				continue
			}
			n = n.Plus(h.Program.Needs)
			if name := n.Over(most); name != "" {
				return errs.E(errs.Exhausted, "submit run", "region %d and the program of provider %s need %s %s together, and herd %s may use %s in all",
					region, provider, name, scheduler.Amount(name, n.Get(name)), s.Herd, scheduler.Amount(name, most.Get(name))).
					WithField("herd").WithHint("lower @requires or the program's needs, or have an operator raise the quota: runink herd put %s", s.Herd)
			}
		}
	}
	return nil
}
