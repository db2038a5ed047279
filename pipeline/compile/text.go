package compile

import "github.com/runink/runink/internal/plan"

// maxKeptText limits plan.Plan.Text, so that a generated file cannot push its plan over the limit of a bundle.
const maxKeptText = 128 << 10

// keepText copies the .dsl file into the plan of a pipeline that has a page in the web UI.
func (s *scenario) keepText(p *plan.Plan, src []byte) {
	hasPage := p.Schedule != nil || p.Partitioned != nil || s.member != nil
	if hasPage && len(src) <= maxKeptText {
		p.Text = string(src)
	}
}
