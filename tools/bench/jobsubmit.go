package main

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
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/plain"
)

// submitCommand makes this program a workflow engine that keeps its connections to the host's agent open.
const submitCommand = "submit-jobs"

// submitJobs submits so many jobs over each connection, with the content that sbatch would send. It waits for each answer.
func submitJobs(ctx context.Context, count string) error {
	n, err := strconv.Atoi(count)
	if err != nil {
		return err
	}
	// The client shares the processors with what is measured, so it neither spins on a second one nor collects often.
	runtime.GOMAXPROCS(1)
	defer heap.Floor(heap.Agent)()
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	script := &v1.JobScript{Text: []byte("#!/bin/sh\ntrue\n"), Umask: 0o022}
	for _, e := range os.Environ() {
		script.Env = append(script.Env, []byte(e))
	}
	g, ctx := errgroup.WithContext(ctx)
	for range loops {
		g.Go(func() error {
			conn, err := grpc.NewClient("unix://"+job.Socket, grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithStaticStreamWindowSize(1<<20), grpc.WithStaticConnWindowSize(1<<20)) // without pings that measure a network
			if err != nil {
				return err
			}
			defer conn.Close()
			stream, err := v1.NewJobStreamServiceClient(conn).Submit(ctx)
			for i := 1; err == nil && i <= n; i++ {
				spec := &v1.JobSpec{Name: fmt.Sprint("job", i), WorkDir: dir, Output: "/dev/null"}
				sendErr := stream.Send(&v1.SubmitJobRequest{RequestId: plain.NewID(), Spec: spec, Script: script})
				_, err = stream.Recv() // which has the reason if the stream has ended
				err = cmp.Or(err, sendErr)
			}
			return err
		})
	}
	return g.Wait()
}
