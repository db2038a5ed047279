package slurm

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
)

// null is Slurm's word for a text that is not set.
const null = "(null)"

func severalElements(j *v1.Job) bool { return strings.ContainsAny(j.Indexes, ",-") }

// jobID returns 12, 12_3 or 12_[4-9%2].
func jobID(j *v1.Job) string {
	switch {
	case j.ArrayId == 0:
		return decimal(j.Id)
	case severalElements(j):
		return decimal(j.ArrayId) + "_[" + indexText(j) + "]"
	}
	return decimal(j.ArrayId) + "_" + j.Indexes
}

func indexText(j *v1.Job) string {
	if severalElements(j) && j.Spec.Throttle > 0 {
		return j.Indexes + "%" + decimal(j.Spec.Throttle)
	}
	return cmp.Or(j.Indexes, "N/A")
}

// elapsed returns the seconds that the job's last attempt has run.
func (p *process) elapsed(j *v1.Job) int64 {
	if j.Started == nil || j.State == job.Pending {
		return 0
	}
	return max(0, cmp.Or(j.Ended.GetSeconds(), p.now.Unix())-j.Started.Seconds)
}

// expectedStart returns when a job started, or its begin time if it waits for that.
func expectedStart(j *v1.Job) *timestamppb.Timestamp {
	if j.Reason == "BeginTime" {
		return &timestamppb.Timestamp{Seconds: j.Spec.Begin}
	}
	return j.Started
}

// expectedEnd returns when a job ended, or when it reaches its time limit.
func expectedEnd(j *v1.Job) *timestamppb.Timestamp {
	if j.Ended == nil && j.Started != nil && j.Spec.TimeLimitSeconds > 0 {
		return &timestamppb.Timestamp{Seconds: j.Started.Seconds + j.Spec.TimeLimitSeconds}
	}
	return j.Ended
}

func (p *process) timeText(t *timestamppb.Timestamp, unset string) string {
	switch {
	case t == nil:
		return unset
	case p.getenv("SLURM_TIME_FORMAT") == "%s":
		return decimal(t.Seconds)
	}
	return time.Unix(t.Seconds, 0).In(p.now.Location()).Format(timeLayout)
}

// longDuration returns [D-]HH:MM:SS.
func longDuration(seconds int64) string {
	text := fmt.Sprintf("%02d:%02d:%02d", seconds%day/hour, seconds%hour/minute, seconds%minute)
	if seconds >= day {
		return decimal(seconds/day) + "-" + text
	}
	return text
}

// shortDuration leaves out leading zeros, down to M:SS.
func shortDuration(seconds int64) string {
	return strings.TrimPrefix(strings.TrimPrefix(longDuration(seconds), "00:"), "0")
}

func limitText(seconds int64, format func(int64) string) string {
	if seconds == 0 {
		return "UNLIMITED"
	}
	return format(seconds)
}

// memoryText uses the largest unit that is exact.
func memoryText(bytes int64) string {
	n, units := bytes>>20, "MGT"
	for n > 0 && n%1024 == 0 && len(units) > 1 {
		n, units = n/1024, units[1:]
	}
	return decimal(n) + units[:1]
}

// memoryFormat applies --noconvert and --units.
func memoryFormat(o *options) func(int64) string {
	unit := strings.ToUpper(o.choice("units", "k", "m", "g", "t"))
	if unit == "" && !o.has("noconvert") {
		return memoryText
	}
	unit = cmp.Or(unit, "M")
	size := int64(1024) << (10 * max(0, strings.Index("KMGT", unit)))
	return func(bytes int64) string {
		return strings.TrimSuffix(fmt.Sprintf("%.2f", float64(bytes)/float64(size)), ".00") + unit
	}
}

func resourceText(j *v1.Job, memory func(int64) string) string {
	return fmt.Sprintf("cpu=%d,mem=%s,node=1", j.Cpus, memory(j.Memory))
}

// exitText returns CODE:SIGNAL, with Slurm's numbers for a job that was out of memory or could not start.
func exitText(j *v1.Job) string {
	switch {
	case j.State == job.OutOfMemory:
		return "0:125"
	case j.Reason == "JobLaunchFailure":
		return "0:53"
	}
	return fmt.Sprintf("%d:%d", j.ExitCode, j.ExitSignal)
}

// dependencyText returns the dependencies of a job that is pending.
func dependencyText(j *v1.Job) string {
	if j.State != job.Pending || len(j.Spec.Dependencies) == 0 {
		return null
	}
	var parts []string
	for _, d := range j.Spec.Dependencies {
		parts = append(parts, d.Kind+":"+decimal(d.Job))
	}
	if j.Spec.AnyDependency {
		return strings.Join(parts, "?")
	}
	return strings.Join(parts, ",")
}

func featureText(j *v1.Job) string { return cmp.Or(strings.Join(j.Spec.Labels, "&"), null) }
