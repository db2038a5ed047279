package agent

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

// The bounds of one call of SubmitMany.
const (
	batchJobs  = 64
	batchBytes = 1 << 20
	batchTime  = 20 * time.Second
)

// Up to maxCalls calls are under way at once, if each further one has at least worthACall jobs. The leader then admits
// one batch while it syncs another to its disk (make bench, jobs/submissions).
const (
	maxCalls   = 2
	worthACall = 8
)

// submitter passes submissions on to the leader. One that finds a call under way waits, and goes with all others
// that have gathered meanwhile. So a single submission never waits, and a burst costs few calls.
type submitter struct {
	leader apiv1.JobServiceClient

	mu       sync.Mutex
	calls    int // under way
	gathered []*gatheredJob
}

type gatheredJob struct {
	req    *apiv1.SubmitJobRequest
	id     uint64 // 0 unless a batch got it accepted
	notice string
	turn   chan []*gatheredJob // gets the batch that this job's caller sends, or nil when another caller has sent it
}

func (s *submitter) submit(ctx context.Context, req *apiv1.SubmitJobRequest) (*apiv1.SubmitJobResponse, error) {
	own := &gatheredJob{req: req, turn: make(chan []*gatheredJob, 1)}
	s.mu.Lock()
	s.gathered = append(s.gathered, own)
	s.call()
	s.mu.Unlock()
	// The wait does not end with ctx, because others may depend on this caller. Each call before it ends within batchTime.
	switch batch := <-own.turn; {
	case len(batch) == 1:
		defer s.next()
		ctx, cancel := context.WithTimeout(ctx, batchTime)
		defer cancel()
		return s.leader.Submit(ctx, req)
	case batch != nil:
		s.send(ctx, batch)
	}
	if own.id != 0 {
		return &apiv1.SubmitJobResponse{Id: own.id, Notice: own.notice}, nil
	}
	// A call of its own gives the reason. The request id keeps a job that was accepted after all from being made twice.
	return s.leader.Submit(ctx, req)
}

func (s *submitter) send(ctx context.Context, batch []*gatheredJob) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), batchTime)
	defer cancel()
	req := &apiv1.SubmitManyJobsRequest{}
	for _, j := range batch {
		req.Jobs = append(req.Jobs, j.req)
	}
	resp, err := s.leader.SubmitMany(ctx, req)
	s.next()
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

// next ends a call.
func (s *submitter) next() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls--
	s.call()
}

// call lets the first of the gathered submissions make a call, if it is time for one. The caller locks.
func (s *submitter) call() {
	if len(s.gathered) == 0 || s.calls >= maxCalls || s.calls > 0 && len(s.gathered) < worthACall {
		return
	}
	n := 0
	for size := 0; n < min(len(s.gathered), batchJobs) && size < batchBytes; n++ {
		size += proto.Size(s.gathered[n].req)
	}
	s.calls++
	s.gathered[0].turn <- s.gathered[:n:n]
	s.gathered = s.gathered[n:]
}

// jobStream takes submissions on one stream, which spares each the headers of a call.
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
