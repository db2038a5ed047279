package slurmconf

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
)

// importBudget translates GrpTRESMins or GrpCPUMins into the budget with the given name.
func (im *importer) importBudget(s setting, name string) {
	b, list := &v1.Budget{Name: name, Period: im.budgetPeriod(), HalfLifeSeconds: week}, s.value
	if s.is("GrpCPUMins") {
		list = "cpu=" + list
	}
	if halfLife := im.global("PriorityDecayHalfLife"); halfLife.key != "" {
		b.HalfLifeSeconds = im.limit(halfLife)
	}
	if im.hasNoDecay(name) {
		b.Period, b.HalfLifeSeconds = "", 0
	}
	for _, item := range split(list) {
		resource, value, _ := strings.Cut(strings.ToLower(item), "=")
		switch limit := map[string]**int64{"cpu": &b.CpuSeconds, "gres/gpu": &b.GpuSeconds}[resource]; {
		case limit == nil:
			im.reportSkipped(s, "%s: budgets count only cpu and gres/gpu", item)
		case slices.Contains([]string{"-1", "unlimited", "infinite"}, value):
			im.reportSkipped(s, "%s: no limit", item)
		default:
			*limit = new(60 * im.read(setting{s.Place, s.key + " " + resource, value}, parseUsage))
		}
	}
	if b.CpuSeconds == nil && b.GpuSeconds == nil {
		im.reportSkipped(s, "%s gets no budget", name)
		return
	}
	proto.Merge(findOrAdd(&im.Site.Budgets, nil, &v1.Budget{Name: name}), b)
	im.check(s, b)
	decay := "never decays"
	if b.HalfLifeSeconds > 0 {
		decay = fmt.Sprint("halves every ", time.Duration(b.HalfLifeSeconds)*time.Second)
	}
	im.reportImported(s, "budget %s, without sub-accounts; its usage %s", name, decay)
	if strings.HasPrefix(name, job.QOSBudgetPrefix) && len(im.qosUsage) == 0 {
		im.reportSkipped(s, "what the QOS has used is not imported; also pass the output of `%s`", qosUsageCommand)
	}
}

// budgetPeriod translates PriorityUsageResetPeriod.
func (im *importer) budgetPeriod() string {
	s := im.global("PriorityUsageResetPeriod")
	if s.key == "" {
		return ""
	}
	if period := im.choice(s, "none", "now", "daily", "weekly", "monthly", "quarterly", "yearly"); period != "none" && period != "now" {
		return period
	}
	return ""
}

// hasNoDecay reports whether a budget belongs to a QOS with the flag NoDecay.
func (im *importer) hasNoDecay(budget string) bool {
	return slices.ContainsFunc(im.dump, func(e entry) bool {
		return e[0].is("QOS") && strings.EqualFold(job.QOSBudgetPrefix+e[0].value, budget) && slices.ContainsFunc(e, func(s setting) bool {
			return s.is("Flags") && slices.Contains(split(strings.ToLower(s.value)), "nodecay")
		})
	})
}
