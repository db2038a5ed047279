package slurm

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

const updateKeys = "JobId JobName Name Comment ArrayTaskThrottle TimeLimit StartTime EligibleTime Dependency Account Partition QOS Nice ReservationName " +
	"MinMemoryNode MinMemoryCPU MinCPUsNode NumCPUs NumTasks CPUsPerTask NumNodes ReqNodeList ExcNodeList Switches"

// updateKey returns key in lower case. If key is a prefix of exactly one of updateKeys, it returns that full key.
func updateKey(key string) string {
	key = strings.ToLower(key)
	matches := slices.DeleteFunc(strings.Fields(strings.ToLower(updateKeys)), func(fullKey string) bool { return !strings.HasPrefix(fullKey, key) })
	if len(matches) == 1 {
		return matches[0]
	}
	return key
}

// update changes jobs, as in scontrol update JobId=12 TimeLimit=30.
func (p *process) update(ctx context.Context, args []string) error {
	var refs []reference
	u, sign := &v1.JobUpdate{}, int64(0)
	if len(args) > 1 && (strings.EqualFold(args[0], "job") || strings.EqualFold(args[0], "jobid")) {
		args = append([]string{"JobId=" + args[1]}, args[2:]...)
	}
	for _, arg := range args {
		key, text, _ := strings.Cut(arg, "=")
		text, err := cmdline.ParseText(text)
		switch updateKey(key) {
		case "jobid", "job":
			refs, err = parseReferences(text)
			err = cmp.Or(err, rejectSteps(refs))
		case "name", "jobname":
			u.Name = &text
		case "comment":
			u.Comment = &text
		case "partition":
			u.Partition = &text
		case "account":
			u.Herd = &text
		case "qos":
			u.Qos = &text
		case "timelimit", "timelimit+", "timelimit-":
			if strings.HasSuffix(key, "+") || strings.HasPrefix(text, "+") {
				sign = 1
			} else if strings.HasSuffix(key, "-") || strings.HasPrefix(text, "-") {
				sign = -1
			}
			u.TimeLimitSeconds, err = parseToPointer(strings.TrimLeft(text, "+-"), cmdline.ParseLimit)
		case "dependency":
			u.Dependencies, err = parseDependencies(text)
		case "nice":
			u.Nice, err = parseToPointer(text, cmdline.ParseNice)
		case "arraytaskthrottle":
			u.Throttle, err = parseToPointer(text, cmdline.ParseNice)
		case "starttime", "eligibletime":
			u.Begin, err = parseToPointer(text, func(text string) (int64, error) {
				begin, err := cmdline.ParseTime(text, p.Now, true)
				return max(0, begin.Unix()), err
			})
		case "minmemorynode", "minmemorycpu":
			err = setMemory(u, text, updateKey(key) == "minmemorycpu")
		case "mincpusnode":
			u.MinCpus, err = parseToPointer(text, cmdline.ParseCount)
		case "numcpus":
			u.Cpus, err = parseToPointer(text, parseExactCount)
		case "numtasks":
			u.Tasks, err = parseToPointer(text, cmdline.ParseCount)
		case "cpuspertask":
			u.CpusPerTask, err = parseToPointer(text, cmdline.ParseCount)
		case "numnodes":
			u.Nodes, err = parseToPointer(text, parseExactCount)
		case "reqnodelist":
			u.NodeNames, err = parseNames(text)
		case "excnodelist":
			u.ExcludedNodes, err = parseNames(text)
		case "switches":
			err = setSwitches(u, text)
		case "reservationname":
			u.Reservation = &text
		default:
			return cmdline.Unsupported("scontrol update of "+printable(key)).WithHint("use one of these keys: %s", updateKeys)
		}
		if err != nil {
			return cmdline.Invalid("%.80s: %w", arg, err)
		}
	}
	if len(refs) == 0 {
		return cmdline.Invalid("update requires a job ID").WithHint("for example: scontrol update JobId=12 TimeLimit=30")
	}
	if u.Nodes != nil || u.NodeNames != nil {
		if err := p.checkResizable(ctx, refs); err != nil {
			return err
		}
	}
	if sign != 0 {
		jobs, err := p.recentJobs(ctx, selection{refs: refs})
		if err != nil {
			return err
		}
		jobs = slices.DeleteFunc(jobs, func(j *v1.Job) bool { return j.Ended != nil })
		if len(refs) > 1 || len(jobs) == 0 || jobs[0].Spec.TimeLimitSeconds == 0 {
			return cmdline.Invalid("changing the time limit with + or - requires exactly one unfinished job that has a limit").WithHint("specify the new limit instead")
		} else if slices.ContainsFunc(jobs, func(j *v1.Job) bool { return j.Spec.TimeLimitSeconds != jobs[0].Spec.TimeLimitSeconds }) {
			return cmdline.Invalid("the elements of the array have different time limits").WithHint("specify the new limit, or a single element")
		}
		if *u.TimeLimitSeconds = jobs[0].Spec.TimeLimitSeconds + sign**u.TimeLimitSeconds; *u.TimeLimitSeconds <= 0 {
			return cmdline.Invalid("the reduction is not smaller than the job's time limit").WithHint("use scancel to end the job")
		}
	}
	return p.change(ctx, &v1.ChangeJobRequest{Action: "update", Update: u}, refs)
}

// checkResizable rejects new nodes for an array whose elements differ, if the release does so.
func (p *process) checkResizable(ctx context.Context, refs []reference) error {
	if err := p.loadRelease(ctx); err != nil || !p.release().resizesOneRow {
		return err
	}
	for _, r := range refs {
		rows, err := p.fetch(ctx, selection{refs: []reference{r}})
		if err != nil {
			return err
		}
		if len(rows) > 1 {
			return cmdline.Invalid("Job resizing not supported for job arrays: the elements of job %s differ", r).WithHint("specify single elements")
		}
	}
	return nil
}

// setMemory sets the memory request. As in sbatch, 0 means all of the node's memory.
func setMemory(u *v1.JobUpdate, text string, perCPU bool) error {
	size, err := cmdline.ParseMemory(text)
	u.MemoryRequest = (&v1.JobUpdate_Memory{Memory: cmp.Or(size, -1)})
	if perCPU && size > 0 {
		u.MemoryRequest = &v1.JobUpdate_MemoryPerCpu{MemoryPerCpu: size}
	}
	return err
}

// setSwitches parses COUNT[@TIME]. As in sbatch, a count or a time of 0 means no limit.
func setSwitches(u *v1.JobUpdate, text string) (err error) {
	count, wait, hasWait := strings.Cut(text, "@")
	u.Switches = new(int32)
	if count != "0" {
		*u.Switches, err = cmdline.ParseCount(count)
	}
	if err == nil && hasWait {
		if u.SwitchWaitSeconds, err = cmdline.ParseSeconds(wait); u.SwitchWaitSeconds == 0 {
			*u.Switches = 0
		}
	}
	return err
}

// parseExactCount parses a count. It also accepts a range such as 2-2, which Slurm users write to set both bounds.
func parseExactCount(text string) (int32, error) {
	if low, high, _ := strings.Cut(text, "-"); low == high {
		text = low
	}
	return cmdline.ParseCount(text)
}

func parseNames(text string) (*v1.JobNames, error) {
	list, err := cmdline.ParseNodes(text)
	return &v1.JobNames{List: list}, err
}

// parseDependencies parses a dependency list. An empty string or "0" means no dependencies.
func parseDependencies(text string) (*v1.JobDependencies, error) {
	d := &v1.JobDependencies{Any: strings.Contains(text, "?"), Singleton: strings.Contains(strings.ToLower(text), "singleton")}
	if text == "" || text == "0" {
		return d, nil
	}
	list, err := cmdline.ParseDependencies(text)
	for _, dep := range list {
		d.List = append(d.List, &v1.JobDependency{Kind: dep.Kind, Job: dep.Job, Index: dep.Index})
	}
	return d, err
}

func parseToPointer[T any](text string, parse func(string) (T, error)) (*T, error) {
	v, err := parse(text)
	return &v, err
}

// moveToTop implements scontrol top. It only raises the nice values of the owner's other jobs, so no other user's job
// falls behind.
func (p *process) moveToTop(ctx context.Context, refs []reference) error {
	for _, r := range slices.Backward(refs) {
		jobs, err := p.fetch(ctx, selection{refs: []reference{r}})
		switch at := slices.IndexFunc(jobs, func(j *v1.Job) bool { return j.State == job.Pending }); {
		case err != nil:
		case len(jobs) == 0:
			err = cmdline.Invalid("%s: job %s not found", invalidJobID, r)
		case at < 0:
			err = cmdline.Invalid("Job is no longer pending execution: job %s", r)
		case r.indexes != nil:
			err = cmdline.Unsupported("scontrol top for elements of an array").WithHint("specify the whole array, %d", r.id)
		default:
			err = p.queueOthersBehind(ctx, jobs[at])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *process) queueOthersBehind(ctx context.Context, top *v1.Job) error {
	if top.Priority == 0 {
		return cmdline.Invalid("Job is in held state, pending scheduler release: job %d", top.Id)
	}
	others, err := p.list(ctx, &v1.ListJobsRequest{Users: []string{top.User}})
	others = slices.DeleteFunc(others, func(j *v1.Job) bool {
		return j.State != job.Pending || j.Priority == 0 || cmp.Or(j.ArrayId, j.Id) == cmp.Or(top.ArrayId, top.Id) ||
			j.Spec.Partition != top.Spec.Partition || j.Spec.Herd != top.Spec.Herd || j.Spec.Qos != top.Spec.Qos
	})
	// All jobs get the same increase, which keeps their order. The margin covers the rounding of their ages.
	const margin = 3
	increase := int64(0)
	for _, j := range others {
		increase = max(increase, j.Priority-top.Priority+margin, int64(top.Spec.Nice-j.Spec.Nice)+margin)
	}
	for i := 0; err == nil && increase > 0 && i < len(others); i++ {
		j := others[i]
		r := reference{id: cmp.Or(j.ArrayId, j.Id)}
		if j.ArrayId != 0 {
			if r.indexes, err = job.ParseIndexes(j.Indexes); err != nil {
				return err
			}
		}
		nice := int32(min(int64(j.Spec.Nice)+increase, math.MaxInt32))
		err = p.change(ctx, &v1.ChangeJobRequest{Action: "update", Update: &v1.JobUpdate{Nice: &nice}}, []reference{r})
	}
	return err
}
