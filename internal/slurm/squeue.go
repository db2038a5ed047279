package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// minJobAge is how long squeue and scontrol keep showing a finished job. After that, asking for the job by its ID is
// an error. Users' scripts that poll until a job ends depend on this error.
const minJobAge = 5 * time.Minute

func squeueCommand() command {
	return command{
		usage: "[OPTION]...\nList the jobs that are pending or running. Example: squeue --me",
		run:   (*process).squeue,
		options: cmdline.Syntax{
			Supported: `account|accounts|A= all|a array|r clusters|cluster|M= expand-patterns Format|O=
				format|o= helpformat helpFormat helpstate hide jobs|j? json? licenses|L= local long|l me name|names|n= noconvert nodelist|nodes|w= noheader|h notme only-job-state
				partition|partitions|p= qos|q= reservation|R= sort|S= start steps|s?
				states|t= user|users|u= help`,
			Ignored:   `array-unique priority|P verbose|v`,
			Rejected:  `federation iterate|i= sibling yaml?`,
			Variables: `SQUEUE_ACCOUNT SQUEUE_ARRAY SQUEUE_FORMAT2=Format SQUEUE_FORMAT SQUEUE_NAMES=name SQUEUE_PARTITION SQUEUE_QOS SQUEUE_SORT SQUEUE_STATES SQUEUE_USERS=user`,
		},
	}
}

func (p *process) squeue(ctx context.Context, o *options, args []string) error {
	if err := p.loadRelease(ctx); err != nil {
		return err
	}
	if o.Has("helpstate") {
		printStates(p)
		return nil
	}
	if o.Has("steps") && o.Has("json") {
		return cmdline.Unsupported("--json with --steps").WithHint("use `sacct --json`")
	} else if o.Has("steps") {
		return p.squeueSteps(ctx, o, args)
	}
	fields, r := p.queueFields(memoryFormat(o)), p.release()
	if r.queueFields != nil {
		fields = replaceFields(fields, r.queueFields(p, o))
	}
	if o.Has("helpformat") || o.Has("helpFormat") {
		printFields(p, fields)
		return nil
	}
	states, order := []string{job.Pending, job.Running, job.Suspended, job.Completing}, "P,t,-p"
	if o.Has("start") {
		states, order = []string{job.Pending}, "S"
	}
	columns, formatErr := chooseColumns(o, fields, queueFormat(o))
	for i, c := range columns {
		columns[i].overflow = c.letter != 0 && strings.IndexByte(r.uncut, c.letter) >= 0
	}
	s, err := p.selection(o, args)
	if err := cmp.Or(formatErr, err, p.CheckCluster(ctx, o)); err != nil {
		return err
	}
	if err := p.loadClusterName(ctx, hasColumn(columns, "Cluster")); err != nil {
		return err
	}
	if err := p.reportUnknownNodes(ctx, s.nodes); err != nil {
		return err
	}
	s.forecast, s.licences = o.Has("start"), o.List("licenses")
	s.details = hasColumn(columns, "DerivedEC") || o.Has("json")
	if o.Has("notme") {
		s.otherThan = p.ownUserFilter()
	}
	if o.Has("states") {
		s.since = p.Now.Add(-minJobAge)
	} else {
		s.states = states
	}
	order = cmp.Or(o.Text("sort"), order)
	if p.usesCurrentSchema(o) { // Slurm sorts only tables.
		order = "F"
	}
	if len(s.refs) == 0 && !slices.ContainsFunc([]string{"array", "json", "licenses"}, o.Has) && canUseBriefListing(columns, order, r.notBrief) {
		return p.squeueBriefly(ctx, o, s, fields, columns, order)
	}
	jobs, err := p.recentJobs(ctx, s)
	if errors.Is(err, errUnknownJob) && o.Has("only-job-state") { // Slurm prints an empty table.
		err = nil
	}
	if err == nil {
		p.reportUnknownUsers(ctx, s.users, jobs)
	}
	if err == nil && (hasColumn(columns, "Dependency") || o.Has("json")) {
		err = p.loadAwaited(ctx, jobs)
	}
	if err == nil && o.Has("array") {
		jobs, err = expandArrays(jobs)
	} else if err == nil {
		jobs, err = foldArrays(jobs, s.refs)
	}
	if err := cmp.Or(err, sortRows(jobs, fields, order)); err != nil {
		return err
	}
	if o.Has("json") {
		return printJSON(ctx, p, o, "jobs", jobs, p.queuedJSON, Encoder.QueuedJob, lastUpdate, lastBackfill)
	}
	printTable(p, o, columns, jobs)
	return nil
}

func queueFormat(o *options) string {
	switch {
	case o.Has("start"):
		return "%.18i %.9P %.8j %.8u %.2t %.19S %.6D %20Y %R"
	case o.Has("long"):
		return "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R"
	case o.Has("only-job-state"):
		return "%.18i %.2t"
	}
	return "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R"
}

var errUnknownJob = cmdline.Invalid(invalidJobID)

// recentJobs returns the selected jobs that are unfinished or ended within minJobAge, like Slurm's controller. If
// the selection has a single ID and that job is not found, it returns an error.
func (p *process) recentJobs(ctx context.Context, s selection) ([]*v1.Job, error) {
	jobs, err := p.fetch(ctx, s)
	jobs = slices.DeleteFunc(jobs, func(j *v1.Job) bool { return j.Ended != nil && p.Now.Sub(j.Ended.AsTime()) > minJobAge })
	if err == nil && len(s.refs) == 1 && len(jobs) == 0 {
		return nil, cmdline.Invalid("%w", errUnknownJob).WithHint("run `sacct -j %d` if the job has ended", s.refs[0].id)
	}
	keepLastPartition(jobs)
	return slices.DeleteFunc(jobs, s.excludes), err
}

// keepLastPartition prepares jobs for a listing of the queue. If a job has ended without starting, Slurm's controller
// shows the last of its partitions, and only the accounting shows all.
func keepLastPartition(jobs []*v1.Job) {
	for _, j := range jobs {
		if j.Ended != nil && len(j.Partitions) > 0 {
			j.Spec.Partition, j.Partitions = j.Partitions[len(j.Partitions)-1], nil
		}
	}
}

func (p *process) queueFields(memory func(int64) string) []field[*v1.Job] {
	codes := stateCodes()
	limit := func(j *v1.Job) int64 { return cmp.Or(j.Spec.TimeLimitSeconds, math.MaxInt64) }
	timeLeft := func(j *v1.Job) int64 { return max(0, limit(j)-p.elapsed(j)) }
	requestedMemory := func(j *v1.Job) int64 { return cmp.Or(j.Spec.MemoryPerCpu, j.Memory) }
	return append([]field[*v1.Job]{
		{'A', "JobID", "JOBID", func(j *v1.Job) string { return decimal(j.Id) }, nil},
		{'i', "JobArrayID", "JOBID", jobID, nil},
		{'F', "ArrayJobID", "ARRAY_JOB_ID", func(j *v1.Job) string { return decimal(cmp.Or(j.ArrayId, j.Id)) }, nil},
		{'K', "ArrayTaskID", "ARRAY_TASK_ID", indexText, nil},
		{'j', "Name", "NAME", func(j *v1.Job) string { return j.Spec.Name }, nil},
		{'u', "UserName", "USER", (*v1.Job).GetUser, nil},
		{'U', "UserID", "UID", func(j *v1.Job) string { return decimal(j.Uid) }, nil},
		{'a', "Account", "ACCOUNT", func(j *v1.Job) string { return j.Spec.Herd }, nil},
		{'P', "Partition", "PARTITION", partitionText, nil},
		{'T', "State", "STATE", (*v1.Job).GetState, nil},
		{'t', "StateCompact", "ST", func(j *v1.Job) string { return codes[j.State] }, nil},
		{'M', "TimeUsed", "TIME", func(j *v1.Job) string { return shortDuration(p.elapsed(j)) }, p.elapsed},
		{'l', "TimeLimit", "TIME_LIMIT", func(j *v1.Job) string { return limitText(j.Spec.TimeLimitSeconds, shortDuration) }, limit},
		{'L', "TimeLeft", "TIME_LEFT", func(j *v1.Job) string {
			return limitText(j.Spec.TimeLimitSeconds, func(int64) string { return shortDuration(timeLeft(j)) })
		}, timeLeft},
		p.timeField('V', "SubmitTime", "SUBMIT_TIME", (*v1.Job).GetSubmitted),
		p.timeField('S', "StartTime", "START_TIME", expectedStart),
		p.timeField('e', "EndTime", "END_TIME", expectedEnd),
		{'D', "NumNodes", "NODES", func(j *v1.Job) string { return decimal(nodeCount(j)) }, nil},
		{'C', "NumCPUs", "CPUS", func(j *v1.Job) string { return decimal(j.Cpus) }, nil},
		{'c', "MinCPUs", "MIN_CPUS", func(j *v1.Job) string { return decimal(max(1, j.Spec.CpusPerTask)) }, nil},
		{'m', "MinMemory", "MIN_MEMORY", func(j *v1.Job) string { return memory(requestedMemory(j)) }, requestedMemory},
		{'N', "NodeList", "NODELIST", nodeList, nil},
		{'B', "BatchHost", "EXEC_HOST", func(j *v1.Job) string { return cmp.Or(j.Node, "n/a") }, nil},
		{'r', "Reason", "REASON", func(j *v1.Job) string { return cmp.Or(j.Reason, "None") }, nil},
		{'R', "ReasonList", "NODELIST(REASON)", nodeOrReason, nil},
		{'E', "Dependency", "DEPENDENCY", func(j *v1.Job) string { return p.awaited.text(j) }, nil},
		{'f', "Feature", "FEATURES", featureText, nil},
		{'k', "Comment", "COMMENT", func(j *v1.Job) string { return cmp.Or(j.Spec.Comment, null) }, nil},
		{'Z', "WorkDir", "WORK_DIR", func(j *v1.Job) string { return j.Spec.WorkDir }, nil},
		{'o', "Command", "COMMAND", func(j *v1.Job) string { return cmp.Or(j.Spec.Command, null) }, nil},
		{0, "NumTasks", "TASKS", func(j *v1.Job) string { return decimal(max(1, j.Spec.Tasks)) }, nil},
		{0, "RestartCnt", "RESTART_COUNT", func(j *v1.Job) string { return decimal(j.Restarts) }, nil},
		{0, "tres-alloc", "TRES_ALLOC", func(j *v1.Job) string { return resourceText(j, memory) }, nil},
		{0, "StdOut", "STDOUT", func(j *v1.Job) string { _, name, _ := job.Files(j); return name }, nil},
		{0, "StdErr", "STDERR", func(j *v1.Job) string { _, _, name := job.Files(j); return name }, nil},
		{'b', "tres-per-node", "TRES_PER_NODE", func(j *v1.Job) string { return requestText(j.Spec.PerNode) }, nil},
		{0, "tres-per-task", "TRES_PER_TASK", func(j *v1.Job) string { return requestText(j.Spec.PerTask) }, nil},
		{0, "tres-per-job", "TRES_PER_JOB", func(j *v1.Job) string { return requestText(j.Spec.PerJob) }, nil},
		{'W', "Licenses", "LICENSES", licenceText, nil},
		{'n', "ReqNodes", "REQ_NODES", func(j *v1.Job) string { return notation.CompressHosts(j.Spec.NodeNames) }, nil},
		{'x', "ExcNodes", "EXC_NODES", func(j *v1.Job) string { return notation.CompressHosts(j.Spec.ExcludedNodes) }, nil},
		{'q', "QOS", "QOS", func(j *v1.Job) string { return cmp.Or(j.Spec.Qos, null) }, nil},
		{'v', "Reservation", "RESERVATION", func(j *v1.Job) string { return cmp.Or(j.Spec.Reservation, null) }, nil},
		{'y', "Nice", "NICE", func(j *v1.Job) string { return decimal(j.Spec.Nice) }, nil},
		// SchedNodes is always "(null)", because the scheduler does not publish the nodes that it plans to use.
		// Slurm also prints "(null)" until it has chosen nodes.
		{'Y', "SchedNodes", "SCHEDNODES", constantText[*v1.Job](null), nil},
		{'p', "Priority", "PRIORITY", func(j *v1.Job) string { return fmt.Sprintf("%.14f", float64(j.Priority)/math.MaxUint32) }, (*v1.Job).GetPriority},
		{'Q', "PriorityLong", "PRIORITY", func(j *v1.Job) string { return decimal(j.Priority) }, (*v1.Job).GetPriority},
	}, p.otherQueueFields(memory)...)
}

// timeField returns a field that sorts chronologically, regardless of the time format. Jobs without a time sort
// last.
func (p *process) timeField(letter byte, name, header string, getTime func(*v1.Job) *timestamppb.Timestamp) field[*v1.Job] {
	text := func(j *v1.Job) string { return p.timeText(getTime(j), notAvailable) }
	return field[*v1.Job]{letter, name, header, text, func(j *v1.Job) int64 { return cmp.Or(getTime(j).GetSeconds(), math.MaxInt64) }}
}

func nodeOrReason(j *v1.Job) string {
	if j.State == job.Pending || j.Reason != "" {
		return "(" + cmp.Or(j.Reason, "None") + ")"
	}
	return nodeList(j)
}

func licenceText(j *v1.Job) string {
	var parts []string
	for name, count := range mapsx.Sorted(j.Spec.PerJob) {
		if licence, ok := strings.CutPrefix(name, "licence/"); ok {
			parts = append(parts, licence+":"+decimal(count))
		}
	}
	return cmp.Or(strings.Join(parts, ","), null)
}
