package slurm

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// request formats what a job has asked for as Slurm 24.11 does. An empty string means that the job has no such request.
type request struct{ *v1.Job }

// gresList formats generic resources, such as gres/gpu:h100:2.
func gresList(named map[string]int64) (items []string) {
	for name, count := range mapsx.Sorted(named) {
		if !strings.HasPrefix(name, "licence/") {
			items = append(items, resourceName(name)+":"+decimal(count))
		}
	}
	return items
}

func (r request) perJob() string  { return strings.Join(gresList(r.Spec.PerJob), ",") }
func (r request) perNode() string { return strings.Join(gresList(r.Spec.PerNode), ",") }

func (r request) perTask() string { return job.TRESPerTask(r.Spec) }

func perGPU(n int64) string {
	return ifSet(n, func(n int64) string { return "gres/gpu:" + decimal(n) })
}

func (r request) cpusPerGPU() string   { return perGPU(int64(r.Spec.CpusPerGpu)) }
func (r request) memoryPerGPU() string { return perGPU(r.Spec.MemoryPerGpu >> 20) }

func (r request) binding() string {
	return ifSet(int64(job.GPUs(r.Spec.PerTask)), func(n int64) string { return "gres/gpu:per_task:" + decimal(n) })
}

func (r request) licences() string { return strings.TrimPrefix(licenceText(r.Job), null) }

func (r request) tasks() int32 { return max(1, r.Spec.Tasks, job.Total(r.Job).Tasks) }

func (r request) cpusPerNode() int32 {
	tasks := max(1, r.Spec.TasksPerNode)
	if r.Spec.Tasks == 1 { // Slurm assumes a full node for any larger number, even one below TasksPerNode.
		tasks = 1
	}
	return max(r.Spec.MinCpus, tasks*max(1, r.Spec.CpusPerTask))
}

// mayRequeue returns Slurm's flag, which is also set for an allocation although it has no effect there.
func (r request) mayRequeue() bool { return !r.Spec.NoRequeue || r.Spec.Allocation }

func (r request) priority() int64 {
	if r.State == job.Suspended {
		return 0
	}
	return r.Priority
}

func isHeld(j *v1.Job) bool { return strings.HasPrefix(j.Reason, "JobHeld") }

// begin returns the time of --begin, unless the job has none or has become eligible since.
func (r request) begin() *timestamppb.Timestamp {
	waits := r.Reason == "BeginTime" || isHeld(r.Job) || strings.HasPrefix(r.Reason, "Dependency")
	if r.Spec.Begin == 0 || !waits && r.Spec.Begin <= r.Ended.GetSeconds() || !waits && r.Ended == nil {
		return nil
	}
	return &timestamppb.Timestamp{Seconds: r.Spec.Begin}
}

// start returns the actual or expected start. Slurm gives a job that ends without running the start of its end.
func (r request) start() *timestamppb.Timestamp {
	return cmp.Or(r.Started, r.Ended, r.ExpectedStart, r.begin())
}

// end returns the actual end, or else when the time limit will be reached.
func (r request) end() *timestamppb.Timestamp {
	if start := r.start(); r.Ended == nil && start != nil && r.Spec.TimeLimitSeconds > 0 {
		return &timestamppb.Timestamp{Seconds: start.Seconds + r.Spec.TimeLimitSeconds + r.SuspendedSeconds}
	}
	return r.Ended
}

func (r request) eligible() *timestamppb.Timestamp { return cmp.Or(r.begin(), r.Eligible) }

// accrual returns the time from which the job's age counts.
func (r request) accrual() *timestamppb.Timestamp {
	if isHeld(r.Job) || strings.HasPrefix(r.Reason, "Dependency") {
		return r.begin()
	}
	return r.eligible()
}

// lastSuspension returns when the job was last suspended or resumed, and how long it had run by then.
func (r request) lastSuspension() (at *timestamppb.Timestamp, ran int64) {
	at = r.Suspended
	if n := len(r.Suspensions); at == nil && n > 0 {
		at = &timestamppb.Timestamp{Seconds: r.Suspensions[n-1].Start + r.Suspensions[n-1].Seconds}
	}
	if at == nil {
		return nil, 0
	}
	return at, max(0, at.Seconds-r.Started.GetSeconds()-r.SuspendedSeconds)
}

// maxNodes returns the upper limit of a job that has not started, or 0 if it has none.
func (r request) maxNodes() int32 {
	if r.Node != "" {
		return 0
	}
	return cmp.Or(min(r.Spec.MaxNodes, cmp.Or(r.Spec.Tasks, r.Spec.MaxNodes)), r.Spec.Nodes)
}

// memory returns the job's memory in bytes, which is per CPU unless the job has asked for it per node or per GPU.
func (r request) memory() (bytes int64, perCPU bool) {
	switch s := r.Spec; {
	case s.MemoryPerCpu > 0:
		return s.MemoryPerCpu, true
	case s.Memory < 0 || s.MemoryPerGpu > 0:
		return 0, false
	case s.Memory > 0 || len(r.Shares) == 0:
		return r.Memory, false
	}
	return r.Memory / int64(max(1, r.Shares[0].Cpus)), true
}

func (r request) requested(memory func(int64) string) string {
	return totalText(r.Job, job.Requested(r.Job), memory)
}

func (r request) allocated(memory func(int64) string) string {
	if r.Node == "" {
		return ""
	}
	return resourceText(r.Job, memory)
}

// patterns returns the file name patterns as absolute paths. Slurm has none for an allocation.
func (r request) patterns() (stdin, stdout, stderr string) {
	if r.Spec.Allocation {
		return "", "", ""
	}
	absolute := func(pattern string) string {
		if pattern == "" || path.IsAbs(pattern) {
			return pattern
		}
		return strings.TrimSuffix(r.Spec.WorkDir, "/") + "/" + pattern
	}
	return absolute(cmp.Or(r.Spec.Input, "/dev/null")), absolute(job.OutputPattern(r.Job)), absolute(r.Spec.Error)
}

// files is like patterns, but expands them if expand is set. node is the value of %N, if there is one.
func (r request) files(expand bool, node string) (stdin, stdout, stderr string) {
	stdin, stdout, stderr = r.patterns()
	if !expand || r.Spec.Allocation {
		return stdin, stdout, stderr
	}
	stdin, stdout, expanded := job.FilesOn(r.Job, cmp.Or(node, null))
	if stderr != "" {
		stderr = expanded
	}
	return stdin, stdout, stderr
}

// mailEvents returns the events of --mail-type in Slurm's order. name translates each one.
func (r request) mailEvents(order string, name func(string) string) []string {
	events, wanted := []string{}, r.Spec.MailOn
	if !slices.ContainsFunc(cmdline.MailEvents()[:5], func(event string) bool { return !slices.Contains(wanted, event) }) {
		wanted = append(slices.Clip(wanted), "STAGE_OUT") // part of ALL in Slurm
	}
	for event := range strings.FieldsSeq(order) {
		if slices.Contains(wanted, event) {
			events = append(events, name(event))
		}
	}
	return events
}

// memoryText2411 is like memoryText, but also moves to a larger unit for a multiple of half of it.
func memoryText2411(bytes int64) string {
	n, units := float64(bytes>>20), "MGTP"
	if n == 0 {
		return "0"
	}
	for n >= 1024 && int64(n)%512 == 0 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	return strings.TrimSuffix(fmt.Sprintf("%.2f", n), ".00") + units[:1]
}

func memoryFormat2411(o *options) func(int64) string {
	if o.Has("units") || o.Has("noconvert") {
		format := memoryFormat(o)
		return func(bytes int64) string { return cmp.Or(ifSet(bytes, format), "0") }
	}
	return memoryText2411
}
