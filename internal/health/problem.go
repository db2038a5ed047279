package health

import (
	"cmp"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
)

// ID identifies a problem for as long as it lasts, while its reason may change.
func ID(p *v1.HealthProblem) string { return p.Check + "/" + p.Node + "/" + p.Subject }

// NextStep combines a problem's advice and command.
func NextStep(p *v1.HealthProblem) string {
	if p.Advice == "" || p.Command == "" {
		return cmp.Or(p.Command, p.Advice)
	}
	return p.Advice + ": `" + p.Command + "`"
}

// Merge combines reports. A problem that several control nodes have found is listed once.
func Merge(reports ...*v1.HealthReport) *v1.HealthReport {
	all := &v1.HealthReport{}
	for _, r := range reports {
		all.Leader = cmp.Or(all.Leader, r.GetLeader())
		all.Checks = append(all.Checks, r.GetChecks()...)
		all.Problems = append(all.Problems, r.GetProblems()...)
	}
	slices.Sort(all.Checks)
	all.Checks = slices.Compact(all.Checks)
	slices.SortStableFunc(all.Problems, func(a, b *v1.HealthProblem) int {
		return cmp.Or(cmp.Compare(a.Severity, b.Severity), cmp.Compare(ID(a), ID(b)))
	})
	all.Problems = slices.CompactFunc(all.Problems, func(a, b *v1.HealthProblem) bool { return ID(a) == ID(b) && a.Reason == b.Reason })
	return all
}
