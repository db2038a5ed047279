package slurm

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

const (
	// patience covers the restart of an agent and the election of a leader.
	patience = time.Minute
	// quietFor is how long a command retries before it tells the user.
	quietFor = 5 * time.Second
)

// backoff is the next pause between two attempts.
type backoff time.Duration

func (b *backoff) wait(ctx context.Context) error {
	d := max(20*time.Millisecond, time.Duration(*b))
	*b = backoff(min(d+d/4, 2*time.Second))
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

func transient(err error) bool {
	return errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Timeout)
}

// call repeats a call while the agent or the control plane is away. A request that changes something must keep its id.
func (p *process) call(ctx context.Context, f func(context.Context, v1.JobServiceClient) error) error {
	if _, err := os.Stat(filepath.Dir(p.socket)); err != nil {
		return errs.E(errs.NotFound, "", "this host takes no jobs: %w", err).WithHint("log in to a submit host of the cluster")
	}
	var pause backoff
	for start, told := time.Now(), false; ; {
		err := p.callOnce(ctx, f)
		if !transient(err) || time.Since(start) > patience || pause.wait(ctx) != nil {
			return err
		}
		if !told && time.Since(start) > quietFor {
			told = true
			p.notice("%v; trying again", err)
		}
	}
}

// callOnce has a connection of its own, so that a waiting command holds nothing of the agent.
func (p *process) callOnce(ctx context.Context, f func(context.Context, v1.JobServiceClient) error) error {
	conn, err := grpc.NewClient("unix://"+p.socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return apiclient.FromStatus("ask the agent", f(ctx, v1.NewJobServiceClient(conn)))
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

func (p *process) site(ctx context.Context) (site *v1.ListPartitionsResponse, err error) {
	err = p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) (err error) {
		site, err = c.ListPartitions(ctx, &v1.ListPartitionsRequest{})
		return err
	})
	return site, err
}

// checkCluster refuses a --clusters that names another cluster.
func (p *process) checkCluster(ctx context.Context, o *options) error {
	if !o.has("clusters") {
		return nil
	}
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	if name := o.text("clusters"); name != "all" && name != site.Cluster {
		o.fail("clusters", unsupported("other clusters").WithHint("this cluster is %s", site.Cluster))
	}
	p.cluster = site.Cluster
	return o.err
}
