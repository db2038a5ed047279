package slurm

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/slurm/job"
)

// runningSteps returns a row for each batch script and unfinished step in the selected jobs. Only running jobs are
// included.
func (p *process) runningSteps(ctx context.Context, s selection) (rows []accountRow, err error) {
	s.details, s.states = true, []string{job.Running, job.Suspended, job.Completing}
	jobs, err := p.recentJobs(ctx, s)
	for _, j := range jobs {
		rows = append(rows, slices.DeleteFunc(accountRows(j), func(r accountRow) bool { return r.isJob() || r.step.GetEnded() != nil || !s.includesRow(r) })...)
	}
	return rows, err
}

// stepFields returns the fields of squeue --steps. Their values come from sacct's fields where possible, and
// otherwise from the job.
func (p *process) stepFields(o *options) (fields []field[accountRow]) {
	sacctFields, _ := p.accountFields(o)
	addFromSacct := func(letter byte, name, header, sacctName string) {
		at := slices.IndexFunc(sacctFields, func(f field[accountRow]) bool { return f.name == sacctName })
		fields = append(fields, field[accountRow]{letter, name, header, sacctFields[at].text, nil})
	}
	addFromSacct('i', "StepID", "STEPID", "JobID")
	addFromSacct('j', "StepName", "NAME", "JobName")
	addFromSacct('N', "Nodes", "NODELIST", "NodeList")
	addFromSacct('S', "StartTime", "START_TIME", "Start")
	addFromSacct('A', "NumTasks", "TASKS", "NTasks")
	fields = append(fields, field[accountRow]{'M', "TimeUsed", "TIME", func(r accountRow) string {
		return shortDuration(max(0, p.Now.Unix()-cmp.Or(r.step.GetStarted(), r.Started).GetSeconds()))
	}, nil})
	for _, f := range p.queueFields(memoryFormat(o)) {
		if slices.Contains([]string{"JobID", "ArrayJobID", "ArrayTaskID", "Partition", "UserName", "UserID", "TimeLimit"}, f.name) {
			if f.name == "JobID" {
				f.letter = 0 // for steps, %A is the number of tasks
			}
			fields = append(fields, field[accountRow]{f.letter, f.name, f.header, func(r accountRow) string { return f.text(r.Job) }, nil})
		}
	}
	if r := p.release(); r.stepFields != nil {
		fields = replaceFields(fields, r.stepFields(p))
	}
	return fields
}

func (p *process) squeueSteps(ctx context.Context, o *options, args []string) error {
	fields := p.stepFields(o)
	if o.Has("helpformat") || o.Has("helpFormat") {
		printFields(p, fields)
		return nil
	}
	columns, formatErr := chooseColumns(o, fields, "%.15i %.8j %.9P %.8u %.9M %N")
	s, err := p.selection(o, args)
	refs, refsErr := parseReferences(o.Text("steps"))
	if err := cmp.Or(formatErr, err, refsErr, p.CheckCluster(ctx, o), p.loadClusterName(ctx, hasColumn(columns, "Cluster"))); err != nil {
		return err
	}
	s.refs = append(s.refs, refs...)
	rows, err := p.runningSteps(ctx, s)
	if p.release().batchStepLast {
		slices.SortStableFunc(rows, func(a, b accountRow) int {
			return cmp.Or(cmp.Compare(a.Spec.Partition, b.Spec.Partition), cmp.Compare(cmp.Or(a.ArrayId, a.Id), cmp.Or(b.ArrayId, b.Id)),
				compareNatural(a.Indexes, b.Indexes), compareNatural(oneIf(a.batch), oneIf(b.batch)))
		})
	}
	if err == nil {
		printTable(p, o, columns, rows)
	}
	return err
}

func (p *process) showSteps(ctx context.Context, o *options, ids string) error {
	refs, err := parseReferences(ids)
	if err != nil {
		return err
	}
	rows, err := p.runningSteps(ctx, selection{refs: refs})
	for _, row := range rows {
		p.printRecord(o, p.release().stepRecord(p, row))
	}
	return err
}

func (p *process) stepRecord(row accountRow) (r record) {
	v := map[string]string{}
	for _, f := range p.stepFields(&options{}) {
		v[f.name] = f.text(row)
	}
	r.add("StepId=%s UserId=%s StartTime=%s TimeLimit=%s", v["StepID"], v["UserID"], v["StartTime"], v["TimeLimit"])
	r.add("State=%s Partition=%s NodeList=%s", row.State, v["Partition"], v["Nodes"])
	r.add("Tasks=%s Name=%s", v["NumTasks"], v["StepName"])
	return r
}

// commandName returns the program of srun or salloc in a form that a job spec can hold.
func commandName(args []string) string { return fmt.Sprintf("%.1000s", printable(args[0])) }
