package jobs

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/heap"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// SubmitCommand is the subcommand that simulates a workflow engine with persistent connections to the host's agent.
const SubmitCommand = "submit-jobs"

// Submit submits count jobs over each connection, with the same content that sbatch would send. It waits for
// each response before it sends the next request.
func Submit(ctx context.Context, count string) error {
	n, err := strconv.Atoi(count)
	if err != nil {
		return err
	}
	return submitEach(ctx, n*submitters, "true", func(i int) *v1.JobSpec { return &v1.JobSpec{Name: fmt.Sprint("job", i/submitters+1)} })
}

// submitEach submits n jobs that run a shell command.
func submitEach(ctx context.Context, n int, command string, specOf func(i int) *v1.JobSpec) error {
	// The client shares the CPUs with the system under test, so keep it from spinning on a second CPU and from
	// running frequent garbage collections.
	runtime.GOMAXPROCS(1)
	defer heap.Floor(heap.Agent)()
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	script := &v1.JobScript{Text: []byte("#!/bin/sh\n" + command + "\n"), Umask: 0o022}
	for _, e := range os.Environ() {
		script.Env = append(script.Env, []byte(e))
	}
	g, ctx := errgroup.WithContext(ctx)
	for first := range submitters {
		g.Go(func() error {
			conn, err := grpc.NewClient("unix://"+job.Socket, grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithStaticStreamWindowSize(1<<20), grpc.WithStaticConnWindowSize(1<<20)) // static windows disable the pings that estimate bandwidth
			if err != nil {
				return err
			}
			defer conn.Close()
			stream, err := v1.NewJobStreamServiceClient(conn).Submit(ctx)
			for i := first; err == nil && i < n; i += submitters {
				spec := specOf(i)
				spec.WorkDir, spec.Output = dir, "/dev/null"
				sendErr := stream.Send(&v1.SubmitJobRequest{RequestId: plain.NewID(), Spec: spec, Script: script})
				_, err = stream.Recv() // if the stream has ended, Recv returns the reason
				err = cmp.Or(err, sendErr)
			}
			return err
		})
	}
	return g.Wait()
}
