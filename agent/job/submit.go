package job

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// Limits for one SubmitMany call.
const (
	batchJobs    = 64
	batchBytes   = 1 << 20
	batchTimeout = 20 * time.Second
)

// Up to maxCalls calls may be in flight, provided that each additional call has at least minExtraBatch jobs. The
// leader can then admit one batch while it syncs another to disk (make bench, jobs/submissions).
const (
	maxCalls      = 2
	minExtraBatch = 8
)

// submitter forwards job submissions to the leader in batches. Submissions that arrive while a call is in flight are
// queued, and then sent together. A lone submission therefore never waits, and a burst needs few calls.
type submitter struct {
	leader apiv1.JobServiceClient

	mu    sync.Mutex
	calls int // in flight
	queue []*queuedJob
}

type queuedJob struct {
	req    *apiv1.SubmitJobRequest
	id     uint64 // 0 unless the job was accepted as part of a batch
	notice string
	turn   chan []*queuedJob // receives the batch that this job's caller must send, or nil once another caller has sent the job
}

func (s *submitter) submit(ctx context.Context, req *apiv1.SubmitJobRequest) (*apiv1.SubmitJobResponse, error) {
	queued := &queuedJob{req: req, turn: make(chan []*queuedJob, 1)}
	s.mu.Lock()
	s.queue = append(s.queue, queued)
	s.dispatch()
	s.mu.Unlock()
	// This wait ignores ctx, because this caller may be chosen to send the next batch, which includes other callers'
	// jobs. The wait is still limited, because each earlier call ends within batchTimeout.
	switch batch := <-queued.turn; {
	case len(batch) == 1:
		defer s.finishCall()
		ctx, cancel := context.WithTimeout(ctx, batchTimeout)
		defer cancel()
		return s.leader.Submit(ctx, req)
	case batch != nil:
		s.send(ctx, batch)
	}
	if queued.id != 0 {
		return &apiv1.SubmitJobResponse{Id: queued.id, Notice: queued.notice}, nil
	}
	// Resubmit the job on its own to get the error. If the job was accepted, its request ID prevents a duplicate.
	return s.leader.Submit(ctx, req)
}

func (s *submitter) send(ctx context.Context, batch []*queuedJob) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), batchTimeout)
	defer cancel()
	req := &apiv1.SubmitManyJobsRequest{}
	for _, j := range batch {
		req.Jobs = append(req.Jobs, j.req)
	}
	resp, err := s.leader.SubmitMany(ctx, req)
	s.finishCall()
	for i, j := range batch {
		if err == nil && len(resp.Ids) == len(batch) {
			j.id = resp.Ids[i]
		}
		if err == nil && len(resp.Notices) == len(batch) {
			j.notice = resp.Notices[i]
		}
		j.turn <- nil
	}
}

// finishCall marks a call as finished and dispatches the next batch.
func (s *submitter) finishCall() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls--
	s.dispatch()
}

// dispatch hands the next batch to the first queued submission, if another call may start. The caller must hold
// s.mu.
func (s *submitter) dispatch() {
	if len(s.queue) == 0 || s.calls >= maxCalls || s.calls > 0 && len(s.queue) < minExtraBatch {
		return
	}
	n := 0
	for size := 0; n < min(len(s.queue), batchJobs) && size < batchBytes; n++ {
		size += proto.Size(s.queue[n].req)
	}
	s.calls++
	s.queue[0].turn <- s.queue[:n:n]
	s.queue = s.queue[n:]
}

// jobStream accepts many submissions on one stream, which avoids sending call headers for each of them.
type jobStream struct {
	apiv1.UnimplementedJobStreamServiceServer
	jobs apiv1.JobServiceServer
}

// Submit implements JobStreamService.
func (s jobStream) Submit(stream grpc.BidiStreamingServer[apiv1.SubmitJobRequest, apiv1.SubmitJobResponse]) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		resp, err := s.jobs.Submit(stream.Context(), req)
		if err != nil {
			return err
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
}
