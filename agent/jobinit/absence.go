package jobinit

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slurm/job"
)

const (
	// callerTimeout is the least time for which a job waits for the submitting command to connect or reconnect.
	callerTimeout = 90 * time.Second
	// probeInterval is how often a job whose caller is absent checks whether there is a leader.
	probeInterval = 10 * time.Second
)

// absence decides when a caller outside the job, such as salloc, has gone for good. Callers reach the job through the
// leader, so their absence counts only while this node has one.
type absence struct {
	timeout   time.Duration
	hasLeader func(context.Context) bool
}

// absenceFor treats a silent submit host like a silent node of the job.
func absenceFor(l *v1.JobLaunch) absence {
	return absence{max(callerTimeout, time.Duration(l.OutageGraceMs)*time.Millisecond+probeInterval), probeLeader}
}

// await calls giveUp once there has been a leader for the whole timeout, unless stop is called first.
func (a absence) await(giveUp func()) (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for since := time.Now(); retry.Sleep(ctx, probeInterval) == nil; {
			if !a.hasLeader(ctx) {
				since = time.Now()
			} else if time.Since(since) >= a.timeout && ctx.Err() == nil {
				giveUp()
				return
			}
		}
	}()
	return stop
}

// probeLeader reports whether the node's agent gets an answer from a leader. A refusal is an answer too.
func probeLeader(ctx context.Context) bool {
	conn, err := grpc.NewClient("unix://"+job.Socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return false
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()
	_, err = v1.NewJobServiceClient(conn).ListPartitions(ctx, &v1.ListPartitionsRequest{Brief: true})
	return err == nil || errors.Is(apiclient.FromStatus("", err), errs.Denied)
}
