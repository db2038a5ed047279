package execstep

import (
	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/plan"
)

// memberSpecs returns the contract for the members of each field, or nil for a field that has none.
func memberSpecs(fields []plan.Field) (specs []*member.Spec, err error) {
	specs = make([]*member.Spec, len(fields))
	for i := range fields {
		if specs[i], err = member.Of(&fields[i]); err != nil {
			return nil, err
		}
	}
	return specs, nil
}

// checkMembers calls fail for each row with a nested value that breaks its contract.
func (a *answer) checkMembers(specs []*member.Spec, fail func(row int, err error)) {
	for i, spec := range specs {
		for row := 0; spec != nil && row < a.Len; row++ {
			if a.Cols[i].IsNull(row) {
				continue
			}
			if err := spec.Check(a.Cols[i].String(row)); err != nil {
				fail(row, err)
			}
		}
	}
}
