package agent

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// slowLeader takes a second for each call. It gives a job its caller's uid as the id, and refuses uids that end in 0.
type slowLeader struct {
	apiv1.JobServiceClient
	calls atomic.Int32
}

var errRefusedJob = errors.New("refused")

func (l *slowLeader) Submit(ctx context.Context, req *apiv1.SubmitJobRequest, _ ...grpc.CallOption) (*apiv1.SubmitJobResponse, error) {
	resp, err := l.SubmitMany(ctx, &apiv1.SubmitManyJobsRequest{Jobs: []*apiv1.SubmitJobRequest{req}})
	if resp.Ids[0] == 0 {
		err = errRefusedJob
	}
	return &apiv1.SubmitJobResponse{Id: resp.Ids[0]}, err
}

func (l *slowLeader) SubmitMany(_ context.Context, req *apiv1.SubmitManyJobsRequest, _ ...grpc.CallOption) (*apiv1.SubmitManyJobsResponse, error) {
	l.calls.Add(1)
	time.Sleep(time.Second)
	resp := &apiv1.SubmitManyJobsResponse{}
	for _, j := range req.Jobs {
		resp.Ids = append(resp.Ids, uint64(j.CallerUid*min(1, j.CallerUid%10)))
	}
	return resp, nil
}

func TestSubmissionsOfABurstShareCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := &slowLeader{}
		s := &submitter{leader: leader}
		var wg sync.WaitGroup
		for uid := uint32(1); uid <= 100; uid++ {
			wg.Go(func() {
				resp, err := s.submit(t.Context(), &apiv1.SubmitJobRequest{CallerUid: uid})
				if refused := uid%10 == 0; refused != errors.Is(err, errRefusedJob) || !refused && resp.GetId() != uint64(uid) {
					t.Errorf("user %d gets %v, %v", uid, resp, err)
				}
			})
		}
		wg.Wait()
		if calls := leader.calls.Load(); calls > maxCalls+2+10 || s.calls != 0 {
			t.Errorf("the leader got %d calls, and %d count as under way", calls, s.calls)
		}
	})
}
