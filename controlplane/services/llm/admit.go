package llm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// Admit rejects a run in these cases:
//
//   - It uses a provider that is not configured in its herd.
//   - It sets a monetary budget for a model that has no price.
//   - The run and its providers' programs together exceed the herd's quota.
func Admit(r barn.Reader, s *model.Spec, p *plan.Plan) error {
	usesLLM := false
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.UsesLLM() {
			usesLLM = true
			if err := admitStep(r, s, b.Step.LLM); err != nil {
				return errs.Wrap("submit run: step "+b.Name, err)
			}
		}
	}
	if !usesLLM {
		return nil
	}
	return admitPrograms(r, s)
}

func admitStep(r barn.Reader, s *model.Spec, step *plan.LLM) error {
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

// admitPrograms checks that each region fits in the quota together with the provider programs that it needs.
// Otherwise the region's slices would hold the quota while waiting for programs that cannot start.
func admitPrograms(r barn.Reader, s *model.Spec) error {
	herd, _, herdErr := identity.ReadHerd(r, s.Herd)
	borrow, _, err := site.Allowance(r, s.Herd)
	if err := cmp.Or(herdErr, err); err != nil {
		return err
	}
	limit := scheduler.ResourcesOf(herd.Quota()).RaisedBy(borrow)
	needs, regionProviders := make([]scheduler.Resources, s.Regions), make([][]string, s.Regions)
	for _, sl := range s.Slices {
		needs[sl.Region] = needs[sl.Region].Plus(sl.Needs)
		regionProviders[sl.Region] = slices.AppendSeq(regionProviders[sl.Region], maps.Values(sl.Providers))
	}
	for region, n := range needs {
		for _, provider := range slicesx.Distinct(regionProviders[region]) {
			h, _, err := hostings.Get(r, s.Herd+"/"+provider)
			if err != nil {
				return err
			}
			if h.Program == nil {
				continue
			}
			n = n.Plus(h.Program.Needs)
			if name := n.FirstOverLimit(limit); name != "" {
				return errs.E(errs.Exhausted, "submit run", "region %d and the program of provider %s need %s %s together, but herd %s is limited to %s",
					region, provider, name, scheduler.FormatAmount(name, n.Get(name)), s.Herd, scheduler.FormatAmount(name, limit.Get(name))).
					WithField("herd").WithHint("lower @requires or the program's resource requests, or ask an operator to raise the quota: runink herd put %s", s.Herd)
			}
		}
	}
	return nil
}
