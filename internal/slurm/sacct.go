package slurm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

func sacctCommand() command {
	return command{
		usage: "[OPTION]...\nList jobs, including those that have ended. Example: sacct -j 12 -o JobID,State,Elapsed",
		run:   (*process).sacct,
		options: cmdline.Syntax{
			Supported: `account|accounts|A= allclusters|L allocations|X allusers|a array brief|b clusters|cluster|M= delimiter= duplicates|D endtime|E=
				expand-patterns format|fields|o= helpformat|e helpstate jobs|j= json? local long|l name= noconvert nodelist|N= noheader|n parsable|p parsable2|P
				partition|r= qos|q= starttime|S= states|state|s= units= user|uid|u= help|h`,
			Ignored: `use-local-uid verbose|v whole-hetjob?`,
			Rejected: `associations|x= batch-script|B completion|c constraints|C= env-vars federation file|f= flags|F= gid= group|g=
				ncpus|I= nnodes|i= reason|R= timelimit-max|K= timelimit-min|k= truncate|T wckeys|W= yaml?`,
			Variables: `SACCT_FORMAT`,
		},
	}
}

func (p *process) sacct(ctx context.Context, o *options, args []string) error {
	if err := p.loadRelease(ctx); err != nil {
		return err
	}
	if o.Has("helpstate") {
		printStates(p)
		return nil
	}
	fields, widths := p.accountFields(o)
	if o.Has("helpformat") {
		printFields(p, fields)
		return nil
	}
	format := "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode"
	if o.Has("brief") {
		format = "JobID,State,ExitCode"
	} else if o.Has("long") {
		format = p.release().sacctLong
	}
	columns, formatErr := accountColumns(o, fields, widths, format)
	s, err := p.selection(o, nil)
	if err := cmp.Or(rejectArguments(args), formatErr, err, p.CheckCluster(ctx, o)); err != nil {
		return err
	}
	if err := p.loadClusterName(ctx, o.Has("json") || hasColumn(columns, "Cluster")); err != nil {
		return err
	}
	if len(s.refs)+len(s.nodes) == 0 && !o.Has("user") && !o.Has("allusers") && p.uid != 0 {
		s.users = []string{decimal(p.uid)}
	}
	s.details = true
	if s.period, err = p.accountedPeriod(o, s); err != nil {
		return err
	}
	jobs, err := p.accountedAttempts(ctx, s, o.Has("duplicates"))
	if err == nil {
		p.reportUnknownUsers(ctx, s.users, jobs)
	}
	if err == nil && o.Has("array") {
		jobs, err = expandArrays(jobs)
	} else if err == nil {
		jobs, err = foldArrays(jobs, s.refs)
	}
	if err != nil {
		return err
	}
	onlyJobs := o.Has("allocations") || slices.Equal(s.states, []string{job.Pending}) // A step is never pending.
	showsStep := func(r accountRow) bool {
		return !onlyJobs && s.includesRow(r) && matchesFilter(s.nodes, byRowKind(r, nil, []string{r.Node}, r.stepNodes())...)
	}
	if o.Has("json") {
		return printJSON(ctx, p, o, "jobs", jobs, p.accountedJSON, func(e Encoder, j *v1.Job) object { return e.accountedJobWith(j, showsStep) })
	}
	var rows []accountRow
	for _, j := range jobs {
		row, steps := listedRows(j, showsStep)
		if o.Has("allocations") || s.includesRow(row) {
			rows = append(rows, row)
		}
		rows = append(rows, steps...)
	}
	printAccounts(p, o, columns, rows)
	return nil
}

// listedRows returns the row of a job, and those of its steps that showsStep selects.
func listedRows(j *v1.Job, showsStep func(accountRow) bool) (row accountRow, steps []accountRow) {
	row = accountRow{Job: j}
	steps = slices.DeleteFunc(accountRows(j)[1:], func(r accountRow) bool { return !showsStep(r) })
	if len(steps) > 0 {
		row.firstStepNodes = steps[0].nodeList()
	}
	return row, steps
}

// accountedJobWith is like AccountedJob, but has only the steps that showsStep selects.
func (e Encoder) accountedJobWith(j *v1.Job, showsStep func(accountRow) bool) object {
	o, rows, steps := e.AccountedJob(j), accountRows(j)[1:], []object{}
	for i, step := range member[[]object](o, "steps") {
		if showsStep(rows[i]) {
			steps = append(steps, step)
		}
	}
	o["steps"] = steps
	if e.schema >= 41 {
		row, _ := listedRows(j, showsStep)
		o["stdin_expanded"], o["stdout_expanded"], o["stderr_expanded"] = request{j}.files(true, row.firstStepNodes)
	}
	return o
}

// includesRow reports whether the selection includes a row. If the selection names no steps, it includes every row.
// Otherwise one of its references must name the row's step or the row's whole job.
func (s selection) includesRow(r accountRow) bool {
	return !slices.ContainsFunc(s.refs, func(ref reference) bool { return ref.step != "" }) || slices.ContainsFunc(s.refs, func(ref reference) bool {
		if index, err := strconv.Atoi(r.Indexes); err == nil && len(ref.indexes) > 0 && !ref.indexes.Has(index) {
			return false
		}
		return (ref.id == r.Id || ref.id == r.ArrayId) && (ref.step == "" || "."+ref.step == r.suffix())
	})
}

// accountColumns parses a format such as JobID,State%30. A negative width means left alignment.
func accountColumns[T any](o *options, fields []field[T], widths map[string]int, format string) (columns []column[T], err error) {
	for _, item := range notation.SplitList(cmp.Or(strings.Join(o.All("format"), ","), format)) {
		name, size, _ := strings.Cut(item, "%")
		if strings.EqualFold(name, "all") {
			for _, f := range fields {
				if width := widths[f.name]; f.text != nil {
					columns = append(columns, column[T]{field: f, width: max(width, -width), alignRight: width > 0})
				}
			}
			continue
		}
		f, err := byName(fields, name)
		if err != nil {
			return nil, err
		}
		width, err := strconv.ParseInt(cmp.Or(size, decimal(widths[f.name])), 10, 16)
		if err != nil {
			return nil, cmdline.Invalid("--format: invalid width %q", size)
		}
		columns = append(columns, column[T]{field: f, width: int(max(width, -width)), alignRight: width > 0})
	}
	return columns, nil
}

func printAccounts[T any](p *process, o *options, columns []column[T], rows []T) {
	noticeUnrecorded(p, columns)
	separator, parsable := " ", o.Has("parsable") || o.Has("parsable2")
	if parsable {
		separator = cmp.Or(o.Text("delimiter"), "|")
	}
	line := func(mark string, text func(column[T]) string) {
		cells := make([]string, len(columns), len(columns)+1)
		for i, c := range columns {
			cells[i] = text(c)
			if !parsable {
				cells[i] = c.pad(cells[i], mark)
			}
		}
		if !o.Overrides("parsable2", "parsable") {
			cells = append(cells, "")
		}
		fmt.Fprintln(p.Stdout, strings.Join(cells, separator))
	}
	if !o.Has("noheader") {
		line("", func(c column[T]) string { return c.name })
		if !parsable {
			line("", func(c column[T]) string { return strings.Repeat("-", c.width) })
		}
	}
	for _, row := range rows {
		line("+", func(c column[T]) string { return c.cell(row) })
	}
}
