package cmdline

import (
	"cmp"

	"github.com/runink/runink/internal/slurm/job/plain"
)

// noteOtherGPUCount warns if --gpus-per-task or --gpus-per-node gives a job another number of GPUs than --gpus. Earlier
// releases accepted such a job, so it is not rejected.
func (p *Process) noteOtherGPUCount(s *plain.Spec, o *Options) {
	var wanted int64
	for _, item := range o.List("gpus") {
		if _, count, err := parseGres("gpu:" + item); err == nil {
			wanted += count
		}
	}
	if wanted == 0 || CountGPUs(s.PerJob) > 0 {
		return
	}
	if got := cmp.Or(CountGPUs(s.PerTask)*int64(s.Tasks), CountGPUs(s.PerNode)*int64(s.Nodes)); got > 0 && got != wanted {
		p.Notice("the job gets %d GPUs instead of the %d of --gpus, because the count per task or per node takes precedence", got, wanted)
	}
}
