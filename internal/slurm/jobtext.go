package slurm

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// null is what Slurm prints for an unset string.
const null = "(null)"

func isMultiElement(j *v1.Job) bool { return strings.ContainsAny(j.Indexes, ",-") }

// jobID formats a job's ID as 12, 12_3 or 12_[4-9%2].
func jobID(j *v1.Job) string {
	switch {
	case j.ArrayId == 0:
		return decimal(j.Id)
	case isMultiElement(j):
		return decimal(j.ArrayId) + "_[" + indexText(j) + "]"
	}
	return decimal(j.ArrayId) + "_" + j.Indexes
}

func indexText(j *v1.Job) string {
	if isMultiElement(j) && j.Spec.Throttle > 0 {
		return j.Indexes + "%" + decimal(j.Spec.Throttle)
	}
	return cmp.Or(j.Indexes, "N/A")
}

// elapsed returns the run time of the job's last attempt, in seconds.
func (p *process) elapsed(j *v1.Job) int64 {
	if j.Started == nil || j.State == job.Pending {
		return 0
	}
	return max(0, cmp.Or(j.Ended.GetSeconds(), p.Now.Unix())-j.Started.Seconds-job.SuspendedSeconds(j, p.Now))
}

// expectedStart returns the job's actual start time or else the scheduler's estimate. If there is no estimate and
// the job is waiting for its --begin time, it returns that time.
func expectedStart(j *v1.Job) *timestamppb.Timestamp {
	if j.Reason == "BeginTime" && j.ExpectedStart == nil {
		return &timestamppb.Timestamp{Seconds: j.Spec.Begin}
	}
	return cmp.Or(j.Started, j.ExpectedStart)
}

// eligibleTime returns when a job became eligible or, if it is pending and its --begin time is still ahead, that time.
func (p *process) eligibleTime(j *v1.Job) *timestamppb.Timestamp {
	if j.State == job.Pending && j.Spec.Begin > p.Now.Unix() {
		return &timestamppb.Timestamp{Seconds: j.Spec.Begin}
	}
	return j.Eligible
}

// waited returns how long a job has been eligible without running, in seconds.
func (p *process) waited(j *v1.Job) int64 {
	if j.Eligible == nil {
		return 0
	}
	return max(0, cmp.Or(j.Started.GetSeconds(), j.Ended.GetSeconds(), p.Now.Unix())-j.Eligible.Seconds)
}

// expectedEnd returns when a job ended, or when it will reach its time limit.
func expectedEnd(j *v1.Job) *timestamppb.Timestamp {
	if start := expectedStart(j); j.Ended == nil && start != nil && j.Spec.TimeLimitSeconds > 0 {
		return &timestamppb.Timestamp{Seconds: start.Seconds + j.Spec.TimeLimitSeconds + j.SuspendedSeconds}
	}
	return j.Ended
}

func (p *process) timeText(t *timestamppb.Timestamp, unset string) string {
	if t == nil {
		return unset
	}
	return formatTime(time.Unix(t.Seconds, 0).In(p.Now.Location()), p.Getenv("SLURM_TIME_FORMAT"), p.Now)
}

// longDuration formats seconds as [D-]HH:MM:SS.
func longDuration(seconds int64) string {
	text := fmt.Sprintf("%02d:%02d:%02d", seconds%cmdline.Day/cmdline.Hour, seconds%cmdline.Hour/cmdline.Minute, seconds%cmdline.Minute)
	if seconds >= cmdline.Day {
		return decimal(seconds/cmdline.Day) + "-" + text
	}
	return text
}

// shortDuration is like longDuration, but omits leading zeros, down to M:SS.
func shortDuration(seconds int64) string {
	return strings.TrimPrefix(strings.TrimPrefix(longDuration(seconds), "00:"), "0")
}

func limitText(seconds int64, format func(int64) string) string {
	if seconds == 0 {
		return "UNLIMITED"
	}
	return format(seconds)
}

// memoryText formats bytes in the largest unit that represents the value exactly.
func memoryText(bytes int64) string {
	n, units := bytes>>20, "MGT"
	for n > 0 && n%1024 == 0 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	return decimal(n) + units[:1]
}

// memoryFormat returns a formatter for memory sizes that honours --noconvert and --units.
func memoryFormat(o *options) func(int64) string {
	unit := strings.ToUpper(o.Choice("units", "k", "m", "g", "t"))
	if unit == "" && !o.Has("noconvert") {
		return memoryText
	}
	unit = cmp.Or(unit, "M")
	size := int64(1024) << (10 * max(0, strings.Index("KMGT", unit)))
	return func(bytes int64) string {
		return strings.TrimSuffix(fmt.Sprintf("%.2f", float64(bytes)/float64(size)), ".00") + unit
	}
}

func nodeList(j *v1.Job) string {
	if len(j.Shares) <= 1 {
		return j.Node
	}
	return notation.CompressHosts(job.Nodes(j))
}

func nodeCount(j *v1.Job) int { return max(1, len(j.Shares)) }

// resourceText formats a job's total resources across all its nodes as a Slurm TRES list.
func resourceText(j *v1.Job, memory func(int64) string) string {
	return totalText(j, job.Total(j), memory)
}

func totalText(j *v1.Job, total *v1.JobShare, memory func(int64) string) string {
	text := fmt.Sprintf("cpu=%d,mem=%s,node=%d,billing=%[1]d", j.Cpus, memory(total.Memory), nodeCount(j))
	for name, count := range mapsx.Sorted(total.Named) {
		text += "," + resourceName(name) + "=" + decimal(count)
	}
	return text
}

// resourceName turns gpu/h100 into gres/gpu:h100, and licence/matlab into license/matlab.
func resourceName(name string) string {
	if licence, ok := strings.CutPrefix(name, "licence/"); ok {
		return "license/" + licence
	}
	return "gres/" + strings.Replace(name, "/", ":", 1)
}

// requestText formats named resources in the syntax of a request, such as gres:gpu:2.
func requestText(named map[string]int64) string {
	var parts []string
	for name, count := range mapsx.Sorted(named) {
		parts = append(parts, strings.Replace(resourceName(name), "/", ":", 1)+":"+decimal(count))
	}
	return cmp.Or(strings.Join(parts, ","), "N/A")
}

// exitNumbers returns a job's exit code and signal. It uses Slurm's numbers for a job that ran out of memory or failed to
// launch.
func exitNumbers(j *v1.Job) (code, signal int32) {
	switch {
	case j.State == job.OutOfMemory, j.Reason == "OutOfMemory":
		return 0, 125
	case j.Reason == "JobLaunchFailure":
		return 0, 53
	}
	return j.ExitCode, j.ExitSignal
}

func exitPair(code, signal int32) string { return fmt.Sprintf("%d:%d", code, signal) }

func exitText(j *v1.Job) string { return exitPair(exitNumbers(j)) }

// groupID returns the gid of the job's user, or "" if the user is no longer registered.
func groupID(j *v1.Job) string {
	if j.Group == nil {
		return ""
	}
	return decimal(j.Group.Gid)
}

func featureText(j *v1.Job) string { return cmp.Or(strings.Join(j.Spec.Labels, "&"), null) }

// partitionText returns the job's partition, or all candidates if the job has not started in any of them.
func partitionText(j *v1.Job) string {
	return cmp.Or(strings.Join(j.Partitions, ","), j.Spec.Partition)
}

func (p *process) deadlineText(j *v1.Job) string {
	if j.Spec.Deadline == 0 {
		return "N/A"
	}
	return p.timeText(&timestamppb.Timestamp{Seconds: j.Spec.Deadline}, "")
}
