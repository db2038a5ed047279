package slurm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
)

func sacctCommand() command {
	return command{
		usage: "[OPTION]...\nList jobs, including those that have ended. Example: sacct -j 12 -o JobID,State,Elapsed",
		run:   (*process).sacct,
		options: syntax{
			built: `account|accounts|A= allclusters|L allocations|X allusers|a array brief|b clusters|cluster|M= delimiter= endtime|E=
				format|fields|o=$SACCT_FORMAT helpformat|e jobs|j= local name= noconvert nodelist|N= noheader|n parsable|p parsable2|P
				partition|r= starttime|S= states|state|s= units= user|uid|u= help|h`,
			tuning: `duplicates|D use-local-uid verbose|v whole-hetjob?`,
			refused: `associations|x= batch-script|B completion|c constraints|C= env-vars federation file|f= flags|F= group|gid|g= json? long|l
				ncpus|I= nnodes|i= qos|q= reason|R= timelimit-max|K= timelimit-min|k= truncate|T wckeys|W= yaml?`,
		},
	}
}

func (p *process) sacct(ctx context.Context, o *options, args []string) error {
	fields, widths := p.accountFields(memoryFormat(o))
	if o.has("helpformat") {
		printFields(p, fields)
		return nil
	}
	columns, formatErr := accountColumns(o, fields, widths)
	s, err := p.selection(o, nil)
	if err := cmp.Or(noArguments(args), formatErr, err, p.checkCluster(ctx, o)); err != nil {
		return err
	}
	if slices.ContainsFunc(s.refs, func(r reference) bool { return r.step != "" && r.step != "batch" }) {
		return unsupported("accounting of srun's steps").WithHint("name the job or its step batch")
	}
	jobs, err := p.accountedJobs(ctx, o, s)
	if err == nil && o.has("array") {
		jobs, err = expandArrays(jobs)
	}
	if err != nil {
		return err
	}
	onlySteps := len(s.refs) > 0 && !slices.ContainsFunc(s.refs, func(r reference) bool { return r.step == "" })
	var rows []accountRow
	for _, j := range jobs {
		if !onlySteps {
			rows = append(rows, accountRow{j, false})
		}
		if !o.has("allocations") && j.Started != nil && j.State != job.Pending {
			rows = append(rows, accountRow{j, true})
		}
	}
	p.printAccounts(o, columns, rows)
	return nil
}

// accountedJobs applies sacct's defaults: without ids, the user's own jobs since midnight.
func (p *process) accountedJobs(ctx context.Context, o *options, s selection) ([]*v1.Job, error) {
	parse := func(text string) (time.Time, error) { return parseTime(text, p.now, false) }
	until := value(o, "endtime", parse)
	if s.since = value(o, "starttime", parse); len(s.refs) == 0 && !o.has("starttime") {
		s.since = time.Date(p.now.Year(), p.now.Month(), p.now.Day(), 0, 0, 0, 0, p.now.Location())
	}
	if o.has("endtime") && until.Before(s.since) {
		o.fail("endtime", invalid("it is before the start time, %s", s.since.Format(timeLayout)).WithHint("give an earlier --starttime"))
	}
	if o.err != nil {
		return nil, o.err
	}
	if len(s.refs) == 0 && !o.has("user") && !o.has("allusers") {
		s.users = []string{decimal(p.uid)}
	}
	jobs, err := p.fetch(ctx, s)
	slices.SortStableFunc(jobs, func(a, b *v1.Job) int {
		return cmp.Or(cmp.Compare(cmp.Or(a.ArrayId, a.Id), cmp.Or(b.ArrayId, b.Id)), compareNatural(a.Indexes, b.Indexes))
	})
	return slices.DeleteFunc(jobs, func(j *v1.Job) bool {
		return s.excludes(j) || j.Ended != nil && j.Ended.Seconds < s.since.Unix() || o.has("endtime") && j.Submitted.GetSeconds() > until.Unix()
	}), err
}

// accountColumns reads a format such as JobID,State%30. A negative width aligns to the left.
func accountColumns(o *options, fields []field[accountRow], widths map[string]int) (columns []column[accountRow], err error) {
	format := "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode"
	if o.has("brief") {
		format = "JobID,State,ExitCode"
	}
	for _, item := range splitList(cmp.Or(strings.Join(o.all["format"], ","), format)) {
		name, size, _ := strings.Cut(item, "%")
		if strings.EqualFold(name, "all") {
			return nil, unsupported("--format=ALL").WithHint("--helpformat lists the fields")
		}
		f, err := byName(fields, name)
		if err != nil {
			return nil, err
		}
		width, err := strconv.ParseInt(cmp.Or(size, decimal(widths[f.name])), 10, 16)
		if err != nil {
			return nil, invalid("--format: %q is not a width", size)
		}
		columns = append(columns, column[accountRow]{field: f, width: int(max(width, -width)), right: width > 0})
	}
	return columns, nil
}

func (p *process) printAccounts(o *options, columns []column[accountRow], rows []accountRow) {
	noticeUnrecorded(p, columns)
	separator, parsable := " ", o.has("parsable") || o.has("parsable2")
	if parsable {
		separator = cmp.Or(o.text("delimiter"), "|")
	}
	line := func(mark string, text func(column[accountRow]) string) {
		cells := make([]string, len(columns), len(columns)+1)
		for i, c := range columns {
			if cells[i] = text(c); !parsable {
				cells[i] = c.pad(cells[i], mark)
			}
		}
		if !o.overrides("parsable2", "parsable") {
			cells = append(cells, "")
		}
		fmt.Fprintln(p.stdout, strings.Join(cells, separator))
	}
	if !o.has("noheader") {
		line("", func(c column[accountRow]) string { return c.name })
		if !parsable {
			line("", func(c column[accountRow]) string { return strings.Repeat("-", c.width) })
		}
	}
	for _, row := range rows {
		line("+", func(c column[accountRow]) string { return c.cell(row) })
	}
}
