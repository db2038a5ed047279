package job

import (
	"fmt"
	"maps"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
)

// GPUs returns the number of GPUs among named resources. A GPU that is listed under both gpu and gpu/TYPE is counted
// once.
func GPUs(named map[string]int64) int32 {
	var typed int64
	for name, n := range named {
		if strings.HasPrefix(name, "gpu/") {
			typed += n
		}
	}
	return int32(max(typed, named["gpu"]))
}

// Requested is like Total, but omits the GPU types that were chosen when the job was placed.
func Requested(j *v1.Job) *v1.JobShare {
	total, s := Total(j), j.Spec
	for name := range total.Named {
		if !strings.HasPrefix(name, "gpu/") {
			continue
		}
		total.Named[name] = s.GetPerJob()[name] + s.GetPerNode()[name]*int64(len(j.Shares)) + s.GetPerTask()[name]*int64(total.Tasks)
		if total.Named[name] == 0 {
			delete(total.Named, name)
		}
	}
	return total
}

// Disjoint returns a copy of allocated resources in which gpu counts only the GPUs that are not listed under a type.
func Disjoint(named map[string]int64) map[string]int64 {
	out := maps.Clone(named)
	delete(out, "gpu")
	if untyped := named["gpu"] - int64(GPUs(out)); untyped > 0 {
		out["gpu"] = untyped
	}
	return out
}

// GPUsByType returns the number of GPUs of each type in the first of the named resources that has any.
func GPUsByType(all ...map[string]int64) map[string]int64 {
	counts := map[string]int64{}
	for i := 0; i < len(all) && len(counts) == 0; i++ {
		for name, n := range all[i] {
			if kind, ok := strings.CutPrefix(name, "gpu/"); ok && n > 0 {
				counts[kind] = n
			}
		}
	}
	return counts
}

// TRESPerTask formats what each task of a job has requested, such as cpu=2,gres/gpu:h100=1.
func TRESPerTask(spec *v1.JobSpec) string {
	var items []string
	if spec.CpusPerTask > 0 {
		items = append(items, fmt.Sprint("cpu=", spec.CpusPerTask))
	}
	for name, count := range mapsx.Sorted(spec.PerTask) {
		items = append(items, fmt.Sprint("gres/", strings.Replace(name, "/", ":", 1), "=", count))
	}
	return strings.Join(items, ",")
}
