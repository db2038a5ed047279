package slurm

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// call calls f, and retries while the agent or the control plane is unavailable. A request that modifies state must
// keep the same request ID across retries.
func (p *process) call(ctx context.Context, f func(context.Context, v1.JobServiceClient) error) error {
	if p.api != nil {
		return f(ctx, withAccountNames{p.api})
	}
	return p.Retry(ctx, func() error { return p.callOnce(ctx, f) })
}

// callOnce calls f on a new connection and then closes it, so that a waiting command does not tie up resources in
// the agent.
func (p *process) callOnce(ctx context.Context, f func(context.Context, v1.JobServiceClient) error) error {
	conn, err := grpc.NewClient("unix://"+p.Socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, cmdline.RetryTimeout)
	defer cancel()
	return apiclient.FromStatus("call the agent", f(ctx, withAccountNames{v1.NewJobServiceClient(conn)}))
}

func (p *process) list(ctx context.Context, req *v1.ListJobsRequest) (jobs []*v1.Job, err error) {
	batches, err := p.listBatches(ctx, req)
	for _, batch := range batches {
		jobs = append(jobs, batch.Jobs...)
	}
	return jobs, err
}

func (p *process) listBatches(ctx context.Context, req *v1.ListJobsRequest) (batches []*v1.ListJobsResponse, err error) {
	err = p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		batches = nil
		stream, err := c.List(ctx, req)
		for err == nil {
			var batch *v1.ListJobsResponse
			if batch, err = stream.Recv(); err == nil {
				batches = append(batches, batch)
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
	return batches, err
}

func (p *process) site(ctx context.Context) (*v1.ListPartitionsResponse, error) {
	site, err := p.siteWith(ctx, &v1.ListPartitionsRequest{})
	showAsInSlurm(site)
	return site, err
}

// loadClusterName fetches the cluster's name and stores it in p.Cluster. It does nothing unless needed is true.
func (p *process) loadClusterName(ctx context.Context, needed bool) error {
	if !needed {
		return nil
	}
	site, err := p.siteWith(ctx, &v1.ListPartitionsRequest{Brief: true})
	p.Cluster = site.GetCluster()
	return err
}

func (p *process) siteWith(ctx context.Context, req *v1.ListPartitionsRequest) (site *v1.ListPartitionsResponse, err error) {
	err = p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) (err error) {
		site, err = c.ListPartitions(ctx, req)
		return err
	})
	return site, err
}

// Client applies the rules of squeue, sacct and scancel to one request of a remote user. It uses neither the
// environment nor the identity of this process, and is not safe for concurrent use.
//
// Each method takes options of its command, and a job ID such as 12 or 12_3. In a query, an empty ID selects all jobs.
type Client struct{ p *process }

// NewClient returns a Client that calls api, which must do its own retries. site may be brief, or nil.
func NewClient(api v1.JobServiceClient, site *v1.ListPartitionsResponse, now time.Time) Client {
	return Client{&process{Process: &cmdline.Process{Now: now, Cluster: site.GetCluster()}, api: api, releaseName: site.GetSlurm().GetRelease()}}
}

func (c Client) parse(syntax cmdline.Syntax, id string, fields []cmdline.Field) (*options, selection, error) {
	o, err := syntax.FromFields(fields)
	if err != nil {
		return nil, selection{}, errs.WrapAs(errs.Invalid, "", err)
	}
	var ids []string
	if id != "" {
		ids = append(ids, id)
	}
	s, err := c.p.selection(o, ids)
	if err != nil {
		return nil, s, errs.WrapAs(errs.Invalid, "", err)
	}
	if id != "" && len(s.refs) != 1 || rejectSteps(s.refs) != nil {
		return nil, s, cmdline.Invalid("expected the ID of one job, such as 12 or 12_3, without a step")
	}
	return o, s, nil
}

// Queue returns the job with the given ID, or else the jobs that have not ended or ended recently.
func (c Client) Queue(ctx context.Context, id string, fields []cmdline.Field) ([]*v1.Job, error) {
	_, s, err := c.parse(squeueCommand().options, id, fields)
	if err != nil {
		return nil, err
	}
	s.since = c.p.Now.Add(-minJobAge)
	jobs, err := c.p.fetch(ctx, s)
	if err != nil {
		return nil, err
	}
	keepLastPartition(jobs)
	jobs = slices.DeleteFunc(jobs, s.excludes)
	return jobs, c.p.loadAwaited(ctx, jobs)
}

// Encoder returns an Encoder for the results of the Client's calls.
func (c Client) Encoder(schema Schema) Encoder { return Encoder{c.p, schema} }

// Accounting returns the jobs that sacct --allusers lists.
func (c Client) Accounting(ctx context.Context, id string, fields []cmdline.Field) ([]*v1.Job, error) {
	o, s, err := c.parse(sacctCommand().options, id, fields)
	if err != nil {
		return nil, err
	}
	s.details = true
	cmdline.CheckClusterName(o, c.p.Cluster)
	if s.period, err = c.p.accountedPeriod(o, s); err != nil {
		return nil, errs.WrapAs(errs.Invalid, "", err)
	}
	return c.p.accountedAttempts(ctx, s, o.Has("duplicates"))
}

// Cancel cancels or signals a job. The ID must not be empty.
func (c Client) Cancel(ctx context.Context, id string, fields []cmdline.Field) error {
	o, s, err := c.parse(scancelCommand().options, id, fields)
	if err != nil {
		return err
	}
	req := signalRequest(o, cmdline.Value(o, "signal", cmdline.ParseSignal))
	if o.Err != nil {
		return errs.WrapAs(errs.Invalid, "", o.Err)
	}
	rejection, err := c.p.changeOne(ctx, req, s.refs[0])
	return cmp.Or(rejection, err)
}

// Cancellation is the result of cancelling or signalling a job, or some elements of an array.
type Cancellation struct {
	ID        uint64
	Reference string // such as 12 or 12_[1-3]
	Rejection error  // nil if the cluster accepted the request
}

// CancelSelected cancels or signals the jobs that match --jobs and the filters of scancel. If those name no jobs or
// users, only the jobs of caller match. caller is empty for an operator.
func (c Client) CancelSelected(ctx context.Context, caller string, fields []cmdline.Field) (results []Cancellation, err error) {
	syntax := scancelCommand().options
	syntax.Supported += " jobs="
	o, s, err := c.parse(syntax, "", fields)
	if err != nil {
		return nil, err
	}
	if o.Has("name") {
		s.names = []string{o.Text("name")} // one name, which can contain commas
	}
	req := signalRequest(o, cmdline.Value(o, "signal", cmdline.ParseSignal))
	switch {
	case o.Err != nil:
		return nil, errs.WrapAs(errs.Invalid, "", o.Err)
	case hasFilter(o):
		if s.refs, err = c.p.matchingJobs(ctx, s, strings.Fields(caller), req.Signal != 0); err != nil {
			return nil, err
		}
	case len(s.refs) == 0:
		return nil, cmdline.Invalid("No job identification provided").WithHint("send job IDs in jobs, or a filter such as user_name")
	}
	slices.SortStableFunc(s.refs, func(a, b reference) int { return cmp.Compare(b.id, a.id) }) // see matchingJobs
	for _, r := range s.refs {
		rejection, err := c.p.changeOne(ctx, req, r)
		if err != nil {
			return nil, err
		}
		results = append(results, Cancellation{r.id, r.String(), rejection})
	}
	return results, nil
}
