package slurm

import (
	"context"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// release holds everything in which the commands' output depends on the release of Slurm that the cluster imitates.
// Scripts parse the form of 22.05, so that form must not change. The files named r2411_*.go hold the form of 24.11.
type release struct {
	name   string
	schema Schema // of --json without a version

	// These fields replace those with the same names, or are added. Each function may be nil.
	queueFields   func(*process, *options) []field[*v1.Job]
	stepFields    func(*process) []field[accountRow]
	nodeFields    func() []field[nodeGroup]
	accountFields func(*process, *options) []field[accountRow]
	accountWidths string // NAME%WIDTH for each field of sacct that has another width
	notBrief      string // letters of queueFields that need more than a brief listing

	uncut           string // letters of queueFields that overflow their columns
	batchStepLast   bool   // squeue lists a job's script after its steps
	emptyPartitions bool   // sinfo lists a partition even if the filters exclude all its nodes
	noReservations  string // what sinfo prints for an empty list of reservations
	licenceFormat   string // of scontrol show licenses; if it is empty, a licence is a record

	hideCancelsDetails  bool // scontrol --hide cancels an earlier --details, which --json implies
	lastUserCounts      bool // --user replaces an earlier --me
	nodesCheckDir       bool // srun accepts a --chdir that its own host lacks
	resizesOneRow       bool // scontrol update NumNodes refuses an array that has several rows
	ctldOnlyReports     bool // scancel --ctld succeeds even if it has reported a rejection
	signalOnlyInSteps   bool // in the JSON of the accounting, only the steps of a stopped job have its signal
	namesCluster        bool // with --clusters, squeue and sinfo print the cluster's name above the titles
	onlyWeightedFactors bool // sprio omits the factors whose weight is 0

	sinfoFormats       sinfoFormats
	sacctLong          string
	allocationName     string // default name of salloc's job; if it is empty, the program's name
	allocationKeepsDir bool   // salloc --chdir applies only to its program, and not to the job

	jobRecord       func(p *process, j *v1.Job, details bool) record
	stepRecord      func(*process, accountRow) record
	nodeRecord      func(p *process, n *v1.JobNode, partitions []string, details bool) record
	partitionRecord func(*v1.ListPartitionsResponse, *v1.PartitionNodes) record
}

// sinfoFormats holds the default formats of sinfo, and the order of rows that are not listed by node.
type sinfoFormats struct{ plain, long, byNode, byNodeLong, summary, reasons, reasonsLong, order string }

func release2205() release {
	const reasons = "%#20E %9u %19H %N"
	return release{
		name: plain.Release2205, schema: LegacySchema,
		sinfoFormats: sinfoFormats{
			plain: "%#P %.5a %.10l %.6D %.6t %N", long: "%#P %.5a %.10l %.10s %.4r %.8h %.10g %.6D %.11T %N",
			byNode: "%#9N %.6D %.#P %6t", byNodeLong: "%#9N %.6D %.#P %.11T %4c %.8z %.6m %.8d %.6w %.8f %20E",
			summary: "%#P %.5a %.10l %.16F %N", reasons: reasons, reasonsLong: reasons, order: "R,t",
		},
		sacctLong: "JobID,JobIDRaw,JobName,Partition,MaxRSS,TotalCPU,NTasks,AllocCPUS,Elapsed,State,ExitCode,ReqMem,ReqTRES,AllocTRES",
		jobRecord: (*process).jobRecord, stepRecord: (*process).stepRecord, nodeRecord: (*process).nodeRecord,
		partitionRecord: func(_ *v1.ListPartitionsResponse, x *v1.PartitionNodes) record { return partitionRecord(x) },
	}
}

func release2411() release {
	r := release2205()
	r.name, r.schema = plain.Release2411, 42
	r.queueFields, r.stepFields, r.nodeFields, r.accountFields = queueFields2411, stepFields2411, nodeFields2411, accountFields2411
	r.accountWidths, r.sacctLong, r.notBrief = accountWidths2411, sacctLong2411, "m"
	r.uncut, r.batchStepLast, r.noReservations = "lL", true, "No reservations in the system\n"
	r.emptyPartitions, r.signalOnlyInSteps, r.nodesCheckDir, r.onlyWeightedFactors = true, true, true, true
	r.hideCancelsDetails, r.ctldOnlyReports, r.allocationKeepsDir, r.resizesOneRow = true, true, true, true
	r.lastUserCounts = true
	r.namesCluster = true
	r.licenceFormat = "LicenseName=%s\n    Total=%d Used=%d Free=%d Reserved=0 Remote=no\n"
	r.sinfoFormats, r.allocationName = sinfoFormats2411(r.sinfoFormats), "interactive"
	r.jobRecord, r.stepRecord, r.nodeRecord, r.partitionRecord = jobRecord2411, stepRecord2411, nodeRecord2411, partitionRecord2411
	return r
}

// release returns the release that loadRelease has found, or else the default.
func (p *process) release() release {
	if p.releaseName == plain.Release2411 {
		return release2411()
	}
	return release2205()
}

// loadRelease asks the cluster which release it imitates.
func (p *process) loadRelease(ctx context.Context) error {
	settings, err := p.Settings(ctx)
	p.releaseName = settings.Release
	return err
}

// replaceFields applies the fields of a release. A replacement inherits the letter, heading and order that it omits.
func replaceFields[T any](fields, replacements []field[T]) []field[T] {
	for _, f := range replacements {
		at := slices.IndexFunc(fields, func(old field[T]) bool { return strings.EqualFold(old.name, f.name) })
		if at < 0 {
			fields = append(fields, f)
			continue
		}
		old := &fields[at]
		old.name, old.text = f.name, f.text
		if f.letter != 0 {
			old.letter = f.letter
		}
		if f.header != "" {
			old.header = f.header
		}
		if f.rank != nil {
			old.rank = f.rank
		}
	}
	return fields
}

// fieldList collects replacements for replaceFields.
type fieldList[T any] []field[T]

// add is like fieldsFromList, but leaves a heading empty unless the entry has one.
func (l *fieldList[T]) add(list string, text func(T) string) {
	entries := strings.Fields(list)
	for i, f := range fieldsFromList(text, list) {
		if !strings.Contains(entries[i], "=") {
			f.header = ""
		}
		*l = append(*l, f)
	}
}
