package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
)

// The partitions all have all workers. They are named after their outage policies.
const (
	fencedPartition     = "fence"
	continuingPartition = "continue"
	outageTimeout       = 40 * time.Second
)

// endTolerance is how much later than its work a job may be recorded as ended.
const endTolerance = 10 * time.Second

func jobName(id uint64) string { return fmt.Sprint("job ", id) }

func (w *workload) putSite() {
	site := &v1.Site{
		Users:  []*v1.User{{Name: "ada", Uid: userID, Gid: 100, Home: "/home/ada", Herds: []string{herd}}},
		Mounts: []*v1.Mount{{Name: "home", Path: "/home"}},
	}
	w.partitions = []string{fencedPartition, continuingPartition}
	for _, name := range w.partitions {
		p := &v1.Partition{Name: name, Selector: "compute", MemoryPerCpu: 64 << 20, MilliCpu: 1000}
		p.OutagePolicy, p.OutageTimeoutSeconds = name, int64(outageTimeout.Seconds())
		site.Partitions = append(site.Partitions, p)
	}
	_, err := call(w.t.Context(), v1.NewSiteServiceClient(w.api).Put, &v1.PutSiteRequest{Site: site})
	w.must(err)
}

func (w *workload) submitJob(ctx context.Context, partition string, nodes int32, length time.Duration, on ...string) (uint64, error) {
	resp, err := call(ctx, v1.NewJobServiceClient(w.login).Submit, &v1.SubmitJobRequest{
		CallerUid: userID,
		Spec:      &v1.JobSpec{Name: "work", Partition: partition, Nodes: nodes, Tasks: nodes, NodeNames: on, WorkDir: "/home/ada", Output: "/dev/null"},
		Script:    &v1.JobScript{Text: []byte("#!/bin/sh\n"), Args: [][]byte{[]byte(length.String())}},
	})
	if err != nil {
		return 0, err
	}
	w.event("job %d is submitted to %s, for %v on %d nodes", resp.Id, partition, length, nodes)
	w.record(func() { w.jobs = append(w.jobs, resp.Id) })
	return resp.Id, nil
}

func (w *workload) submitRandomJob(ctx context.Context, r *rand.Rand) error {
	length := upTo(r, pick(r, []time.Duration{5 * time.Second, time.Minute}))
	id, err := w.submitJob(ctx, pick(r, w.partitions), 1+r.Int32N(2), length)
	if err != nil || r.IntN(8) > 0 {
		return err
	}
	time.Sleep(upTo(r, 5*time.Second))
	w.event("job %d is cancelled", id)
	w.record(func() { w.cancelled[jobName(id)] = true })
	_, err = call(ctx, v1.NewJobServiceClient(w.login).Change, &v1.ChangeJobRequest{CallerUid: userID, Action: "cancel", Id: id})
	return unlessConflict(err)
}

// receiveAll returns all messages of a stream.
func receiveAll[T any](stream grpc.ServerStreamingClient[T], err error) ([]*T, error) {
	var all []*T
	for err == nil {
		var m *T
		if m, err = stream.Recv(); err == nil {
			all = append(all, m)
		}
	}
	if errors.Is(err, io.EOF) {
		return all, nil
	}
	return nil, err
}

// awaitJobs waits until all jobs have ended, and returns their accounting records.
func (w *workload) awaitJobs() (jobs []*v1.Job) {
	w.await("all jobs to end", func(ctx context.Context) error {
		pages, err := receiveAll(v1.NewJobServiceClient(w.api).List(ctx, &v1.ListJobsRequest{EndedSince: timestamppb.New(time.Unix(1, 0)), Details: true}))
		jobs = nil
		for _, page := range pages {
			jobs = append(jobs, page.Jobs...)
		}
		for _, j := range jobs {
			if j.Ended == nil || slices.Contains([]string{"PENDING", "RUNNING", "COMPLETING"}, j.State) {
				return fmt.Errorf("job %d is %s: %s %s", j.Id, j.State, j.Reason, j.Message)
			}
		}
		return err
	})
	return jobs
}

// checkJobs compares the accounting records with what was submitted and what really ran.
func (w *workload) checkJobs() []*v1.Job {
	jobs := w.awaitJobs()
	var ids []uint64
	for _, j := range jobs {
		ids = append(ids, j.Id)
		w.checkJob(j)
	}
	slices.Sort(ids)
	if !slices.Equal(ids, w.jobs) {
		w.violation("accounting has the jobs %v, but %v were submitted", ids, w.jobs)
	}
	return jobs
}

func (w *workload) checkJob(j *v1.Job) {
	name := jobName(j.Id)
	records := map[uint64]int{}
	for _, record := range append(j.EarlierAttempts, j) {
		records[uint64(record.Restarts)]++
	}
	var last *execution // the one that completed the last attempt
	for _, e := range w.oracle.executionsOf(name) {
		if records[e.attempt] != 1 {
			w.violation("attempt %d of %s has %d accounting records: %v", e.attempt, name, records[e.attempt], j)
		}
		if e.attempt == uint64(j.Restarts) && !e.completed.IsZero() {
			last = &e
		}
	}
	if !w.oracle.anyNodeWasSilentFor(outageTimeout) {
		if n := w.oracle.attemptsOf(name); n > 1 {
			w.violation("%s has run %d times, although no node was silent for the timeout", name, n)
		}
	}
	switch {
	case j.State == "COMPLETED" && last != nil:
		if ended := j.Ended.AsTime(); ended.Before(last.completed.Add(-time.Second)) || ended.After(last.exit.Ended.Add(endTolerance)) {
			w.violation("%s ended at %v, but accounting shows %v", name, last.exit.Ended, ended)
		}
	case j.State == "CANCELLED" && w.cancelled[name]:
	default:
		w.violation("%s is %s, and its last attempt completed: %t: %v", name, j.State, last != nil, j)
	}
}
