package admission

import (
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// AllowScaling lets a batch run scale if its plan can run as tasks. taskBytes may be 0.
func AllowScaling(s *model.Spec, p *plan.Plan, taskBytes int64) {
	all, whyNot := p.TaskSlices()
	if whyNot != "" || slices.ContainsFunc(p.Slices, func(sl plan.Slice) bool { return strings.HasPrefix(sl.Name, model.WorkerPrefix) }) {
		return
	}
	has := func(sl *plan.Slice, test func(*plan.Block) bool) bool {
		return slices.ContainsFunc(sl.Blocks, func(name string) bool { return test(p.Find(name)) })
	}
	// The coordinator tells the other slices what to read, so it should be one that runs no user code.
	builtIn := slices.IndexFunc(all, func(sl *plan.Slice) bool {
		return !has(sl, (*plan.Block).RunsUserCode)
	})
	if builtIn > 0 {
		all[0], all[builtIn] = all[builtIn], all[0]
	}
	// As in MemoryChoices, an @llm step leaves the remaining memory to the process that serves its model.
	usesLLM := p.UsesLLM()
	s.Scaling = &model.ScalingSpec{TaskBytes: taskBytes}
	for _, sl := range all {
		s.Scaling.Slices = append(s.Scaling.Slices, sl.Name)
		if usesLLM || sl.Requires.Memory > 0 || has(sl, func(b *plan.Block) bool { return b.Requires.Memory > 0 }) {
			s.Scaling.FixedMemory = append(s.Scaling.FixedMemory, sl.Name)
		}
	}
}

// AddPools describes the pools of a run after AllowScaling.
func AddPools(s *model.Spec, p *plan.Plan) {
	if s.Scaling == nil {
		return
	}
	s.Scaling.UsesNodeEngine = !p.Native
	all, _ := p.TaskSlices()
	for _, sl := range all {
		pool := p.PoolOf(sl)
		if pool == (plan.Pool{}) && !slices.ContainsFunc(sl.Blocks, func(name string) bool { return p.Find(name).RunsUserCode() }) {
			continue
		}
		mapsx.Set(&s.Scaling.Pools, sl.Name, model.Pool{Size: pool.Size, SharesNodes: pool.SharesNodes})
	}
}
