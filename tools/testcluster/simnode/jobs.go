package simnode

import (
	"context"
	"errors"
	"fmt"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/tools/operator"
)

const (
	submitHostNumber = 60_000 // above the number of any worker
	jobUID           = 2001
)

// SubmitJobs submits count jobs, each of which fills a simulated node. They have the outage policy fence, under which
// both the leader and the node can end a job. Call it once.
func (s Site) SubmitJobs(ctx context.Context, count int) error {
	hosts, err := s.Fleet(ctx, submitHostNumber, 1)
	if err != nil {
		return err
	}
	host := hosts[0]
	if err := host.Join(ctx); err != nil {
		return err
	}
	cli := &operator.CLI{Bin: s.OperatorProgram, Config: s.OperatorConfig}
	for _, args := range [][]string{
		{"node", "label", host.Config.Node, "submit-host=true"},
		{"herd", "put", "lab"},
		{"user", "put", "ada", "--uid", fmt.Sprint(jobUID), "--gid", "100", "--herds", "lab"},
		{"mount", "put", "home", "--at", "/home"},
		{"partition", "put", "simulated", "--nodes-with", feature.NodeJobs, "--default", "--memory-per-cpu", "64Mi", "--outage-policy", "fence"},
	} {
		if _, err := cli.Run(ctx, args...); err != nil {
			return err
		}
	}
	api, err := host.connect()
	if err != nil {
		return err
	}
	_, err = v1.NewJobServiceClient(api).Submit(ctx, &v1.SubmitJobRequest{
		CallerUid: jobUID,
		Spec:      &v1.JobSpec{Name: "work", Array: fmt.Sprint("1-", count), Nodes: 1, Tasks: 1, WorkDir: "/home", Output: "/dev/null"},
		Script:    &v1.JobScript{Text: []byte("#!/bin/sh\n")},
	})
	return errors.Join(err, api.Close())
}
