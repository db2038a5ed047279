package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

func newAccountingCmd() *cobra.Command {
	var since, until string
	c := &cobra.Command{
		Use: "accounting", Short: "Export accounting records of batch jobs and pipelines as JSON lines", Args: cobra.NoArgs,
		Long: `Write one JSON line for each finished attempt of a batch job or pipeline slice, for use by a pipeline
or another program. An attempt belongs to the period in which it ended, so exports of adjacent periods
contain each attempt exactly once. The lines are not sorted.`,
		Example: "  runink accounting\n  runink accounting --since 2030-01-01 --until 2030-02-01",
		RunE: withAPI(func(c *clusterCmd) error {
			from, fromErr := parseTimeFlag("--since", since)
			to, toErr := parseTimeFlag("--until", until)
			if err := cmp.Or(fromErr, toErr); err != nil {
				return err
			}
			req := &v1.ListJobsRequest{EndedSince: timestamppb.New(from), Details: true, Pipelines: true}
			if until != "" {
				if !to.After(from) {
					return badInput(c, "%s is not after --since", until).WithField("--until").WithHint("specify a later time")
				}
				req.SubmittedUntil = timestamppb.New(to)
			}
			stream, err := v1.NewJobServiceClient(c).List(c.Context(), req)
			out := bufio.NewWriterSize(c.OutOrStdout(), 64<<10)
			for err == nil {
				var batch *v1.ListJobsResponse
				if batch, err = stream.Recv(); err == nil {
					err = writeAttempts(out, batch.Jobs, from, to)
				}
			}
			if errors.Is(err, io.EOF) {
				return out.Flush()
			}
			return err
		}),
	}
	addClientFlags(c)
	c.Flags().StringVar(&since, "since", "", "only attempts that ended at or after this `TIME` (a date in UTC, or RFC 3339)")
	c.Flags().StringVar(&until, "until", "", "only attempts that ended before this `TIME`")
	return c
}

// parseTimeFlag parses a date or an RFC 3339 timestamp. It returns the zero time for an empty string.
func parseTimeFlag(flag, text string) (time.Time, error) {
	for _, layout := range []string{time.DateOnly, time.RFC3339} {
		if t, err := time.Parse(layout, text); err == nil || text == "" {
			return t, nil
		}
	}
	return time.Time{}, errs.E(errs.Invalid, "parse time", "%q is not a date or timestamp", text).WithField(flag).
		WithHint("use a value such as 2030-01-31 or 2030-01-31T16:00:00+01:00")
}

func writeAttempts(w io.Writer, jobs []*v1.Job, from, to time.Time) error {
	out := json.NewEncoder(w)
	for _, j := range jobs {
		for _, a := range append(job.EarlierAttempts(j), j) {
			if end := a.Ended.AsTime(); a.Ended == nil || end.Before(from) || !to.IsZero() && !end.Before(to) {
				continue
			}
			if err := out.Encode(accountingLineOf(a)); err != nil {
				return err
			}
		}
	}
	return nil
}

// accountingLine is one exported accounting record. docs/jobs/accounting.md describes the columns.
type accountingLine struct {
	Job         *uint64          `json:"job"`
	Array       *uint64          `json:"array"`
	Indexes     *string          `json:"indexes"`
	Run         *string          `json:"run"`
	Slice       *string          `json:"slice"`
	Attempt     int32            `json:"attempt"`
	Name        string           `json:"name"`
	User        string           `json:"user"`
	UID         *uint32          `json:"uid"`
	Account     string           `json:"account"`
	Partition   string           `json:"partition"`
	QOS         string           `json:"qos"`
	State       string           `json:"state"`
	ExitCode    int32            `json:"exit_code"`
	ExitSignal  int32            `json:"exit_signal"`
	Submitted   time.Time        `json:"submitted"`
	Started     *time.Time       `json:"started"`
	Ended       time.Time        `json:"ended"`
	Elapsed     json.Number      `json:"elapsed_seconds"`
	TimeLimit   int64            `json:"time_limit_seconds"`
	Nodes       string           `json:"nodes"`
	CPUs        json.Number      `json:"cpus"`
	Memory      int64            `json:"memory"`
	GPUs        int64            `json:"gpus"`
	Resources   map[string]int64 `json:"resources"`
	UserCPU     json.Number      `json:"user_cpu_seconds"`
	SystemCPU   json.Number      `json:"system_cpu_seconds"`
	PeakMemory  int64            `json:"peak_memory"`
	Comment     string           `json:"comment"`
	Explanation string           `json:"message"`
}

// fractional divides micros by one million and formats the result with six decimal places, even if it is a whole
// number. A tool that infers column types from a sample of the export therefore always sees a floating-point column.
func fractional(micros int64) json.Number {
	return json.Number(strconv.FormatFloat(float64(micros)/1e6, 'f', 6, 64))
}

func accountingLineOf(j *v1.Job) accountingLine {
	total := job.Total(j)
	l := accountingLine{
		Attempt: j.Restarts, Name: j.Spec.Name, User: j.User, Account: j.Spec.Herd, Partition: j.Spec.Partition,
		QOS: j.Spec.Qos, State: j.State, ExitCode: j.ExitCode, ExitSignal: j.ExitSignal, Submitted: j.Submitted.AsTime(), Ended: j.Ended.AsTime(),
		Elapsed: fractional(0), TimeLimit: j.Spec.TimeLimitSeconds, Nodes: strings.Join(job.Nodes(j), ","), CPUs: fractional(1000 * job.MilliCPU(j)), Memory: total.Memory,
		GPUs: total.Named["gpu"], Resources: total.Named, UserCPU: fractional(j.Usage.GetUserMicros()), SystemCPU: fractional(j.Usage.GetSystemMicros()),
		PeakMemory: j.Usage.GetPeakMemory(), Comment: j.Spec.Comment, Explanation: j.Message,
	}
	if j.Slice == "" {
		l.Job, l.UID = &j.Id, &j.Uid
	} else {
		l.Run, l.Slice = &j.Run, &j.Slice
	}
	if j.ArrayId != 0 {
		l.Array, l.Indexes = &j.ArrayId, &j.Indexes
	}
	if j.Started != nil {
		l.Started = new(j.Started.AsTime())
		l.Elapsed = fractional(l.Ended.Sub(*l.Started).Microseconds())
	}
	return l
}
