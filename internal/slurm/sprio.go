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
	"github.com/runink/runink/internal/slurm/job/notation"
)

func sprioCommand() command {
	return command{
		usage: "[OPTION]...\nList the priority factors of pending jobs. Example: sprio -l",
		run:   (*process).sprio,
		options: cmdline.Syntax{
			Supported: `clusters|cluster|M= format|o= helpformat jobs|j= local long|l noheader|h norm|n partition|p= sort|S= user|u= weights|w help`,
			Ignored:   `verbose|v`,
			Rejected:  `federation sibling`,
			Variables: `SPRIO_FORMAT`,
		},
	}
}

// priorities returns all pages as one response.
func (p *process) priorities(ctx context.Context, req *v1.JobPrioritiesRequest) (resp *v1.JobPrioritiesResponse, err error) {
	for more := true; more; more = req.FirstId != 0 {
		earlier := resp.GetJobs()
		if err := p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) (err error) {
			resp, err = c.Priorities(ctx, req)
			return err
		}); err != nil {
			return nil, err
		}
		resp.Jobs, req.FirstId = append(earlier, resp.Jobs...), resp.NextId
	}
	return resp, nil
}

func (p *process) sprio(ctx context.Context, o *options, args []string) error {
	if err := cmp.Or(rejectArguments(args), p.CheckCluster(ctx, o), p.loadRelease(ctx)); err != nil {
		return err
	}
	req := &v1.JobPrioritiesRequest{Jobs: !o.Has("weights")}
	var ids []string
	for _, text := range notation.SplitList(strings.Join(o.List("jobs"), ",")) {
		text, _, _ = strings.Cut(text, "_") // elements are listed under the ID of their array
		ids = append(ids, text)
		if id, err := strconv.ParseUint(text, 10, 64); err == nil { // other text matches no job
			req.Ids = append(req.Ids, id)
		}
	}
	resp, err := p.priorities(ctx, req)
	if err != nil {
		return err
	}
	p.reportUnknownUsers(ctx, slices.DeleteFunc(o.List("user"), func(name string) bool {
		return slices.ContainsFunc(resp.Jobs, func(j *v1.JobPriority) bool { return j.User == name })
	}), nil)
	w := resp.Weights
	fields := priorityFields(w)
	if o.Has("helpformat") {
		printFields(p, fields)
		return nil
	}
	format := "%.15i %9r %.10Y %.10S %.10A %.10F %.10J %.10P %.10Q"
	switch {
	case o.Has("norm"):
		format = "%.15i %9r %.10Y %.10a %.10f %.10j %.10p %.10q"
	case o.Has("long"):
		format = "%.15i %9r %.8u %.8o %.10Y %.10S %.10A %.10F %.10J %.10P %.8n %.10Q %.11N %.5t"
	case p.release().onlyWeightedFactors:
		format = weightedFactorsFormat(o, w)
	}
	columns, err := chooseColumns(o, fields, format)
	if err != nil {
		return err
	}
	rows := slices.DeleteFunc(resp.Jobs, func(j *v1.JobPriority) bool {
		return !matchesFilter(ids, decimal(j.Id)) || !matchesFilter(o.List("user"), j.User) || !matchesFilter(o.List("partition"), j.PartitionName)
	})
	if o.Has("weights") {
		rows = []*v1.JobPriority{{Age: int64(w.Age), FairShare: int64(w.FairShare), Size: int64(w.Size), Partition: int64(w.Partition), Qos: int64(w.Qos)}}
	}
	if err := sortRows(rows, fields, cmp.Or(o.Text("sort"), "i")); err != nil {
		return err
	}
	o.Remove("long") // unlike squeue --long, sprio prints no date above its table
	printTable(p, o, columns, rows)
	return nil
}

// weightedFactorsFormat is the default format without the factors whose weight is 0.
func weightedFactorsFormat(o *options, w *v1.PriorityWeights) string {
	format := "%.15i %9r"
	if o.Has("user") {
		format += " %.8u"
	}
	format += " %.10Y %.10S"
	for i, weight := range []uint32{w.GetAge(), w.GetFairShare(), w.GetSize(), w.GetPartition(), w.GetQos()} {
		if weight > 0 {
			format += " %.10" + "AFJPQ"[i:i+1]
		}
	}
	return format
}

// priorityFields returns sprio's fields. A row without a job ID holds the priority weights, which --weights prints.
func priorityFields(w *v1.PriorityWeights) []field[*v1.JobPriority] {
	type row = *v1.JobPriority
	number := func(letter byte, name string, get func(row) int64) field[row] {
		return field[row]{letter, name, strings.ToUpper(name), func(j row) string { return decimal(get(j)) }, get}
	}
	fields := []field[row]{
		{'i', "JobID", "JOBID", func(j row) string {
			if j.Id == 0 {
				return "Weights"
			}
			return decimal(j.Id)
		}, nil},
		{'r', "PartitionName", "PARTITION", row.GetPartitionName, nil},
		{'u', "User", "USER", row.GetUser, nil},
		{'o', "Account", "ACCOUNT", row.GetHerd, nil},
		{'n', "QOSName", "QOSNAME", row.GetQosName, nil},
		{'S', "Site", "SITE", constantText[row]("0"), nil},
		number('Y', "Priority", row.GetPriority), number('N', "Nice", row.GetNice), number('t', "Tier", row.GetTier),
	}
	for _, part := range []struct {
		letter byte
		name   string
		weight uint32
		get    func(row) int64
	}{
		{'A', "Age", w.GetAge(), row.GetAge},
		{'F', "FairShare", w.GetFairShare(), row.GetFairShare},
		{'J', "JobSize", w.GetSize(), row.GetSize},
		{'P', "Partition", w.GetPartition(), row.GetPartition},
		{'Q', "QOS", w.GetQos(), row.GetQos},
	} {
		weighted := number(part.letter, part.name, part.get)
		normalized := weighted
		normalized.letter, normalized.name = part.letter+'a'-'A', "Norm"+part.name
		normalized.text = func(j row) string { return fmt.Sprintf("%.7f", float64(part.get(j))/float64(max(1, part.weight))) }
		fields = append(fields, weighted, normalized)
	}
	return fields
}
