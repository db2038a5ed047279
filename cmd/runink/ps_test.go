package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
)

// runList is a fake that serves List from a fixed list of runs, newest first.
type runList struct {
	v1.RunServiceClient
	runs  []*v1.Run
	calls int
}

func (l *runList) List(_ context.Context, req *v1.ListRunsRequest, _ ...grpc.CallOption) (*v1.ListRunsResponse, error) {
	l.calls++
	out := &v1.ListRunsResponse{}
	started := req.Before == ""
	for _, r := range l.runs {
		if started && (!req.Live || !finalState(r.State)) && len(out.Runs) < int(req.Limit) {
			out.Runs = append(out.Runs, proto.CloneOf(r))
		}
		started = started || r.Id == req.Before
	}
	return out, nil
}

// Active runs are found after any number of finished runs.
func TestFetchRuns(t *testing.T) {
	var runs []*v1.Run
	for i := range 2*runsPerPage + 10 {
		state := "succeeded"
		if i%runsPerPage == 7 {
			state = "running"
		}
		runs = append(runs, &v1.Run{Id: fmt.Sprintf("r%d", i), State: state})
	}
	live := []string{"r7", fmt.Sprintf("r%d", runsPerPage+7), fmt.Sprintf("r%d", 2*runsPerPage+7)}
	for _, c := range []struct {
		name  string
		live  bool
		limit int
		want  []string
		calls int
	}{
		{"live", true, 0, live, 1},
		{"any", false, 2, []string{"r0", "r1"}, 1},
		{"more than one page", false, runsPerPage + 1, nil, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := &runList{runs: runs}
			got, err := fetchRuns(t.Context(), l, &v1.ListRunsRequest{Live: c.live}, c.limit)
			if err != nil {
				t.Fatal(err)
			}
			var ids []string
			for _, r := range got.Runs {
				ids = append(ids, r.Id)
			}
			if c.want == nil && len(ids) != c.limit || c.want != nil && !slices.Equal(ids, c.want) {
				t.Errorf("got %d runs (%.100s), want %v with limit %d", len(ids), strings.Join(ids, " "), c.want, c.limit)
			}
			if l.calls > c.calls {
				t.Errorf("List calls = %d, want at most %d", l.calls, c.calls)
			}
		})
	}
}
