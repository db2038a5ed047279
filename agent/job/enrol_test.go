package job

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// enrolLeader records the names in its requests, and answers each with err.
type enrolLeader struct {
	apiv1.JobServiceClient
	err   error
	names []string
}

func (l *enrolLeader) Enrol(ctx context.Context, req *apiv1.EnrolRequest, _ ...grpc.CallOption) (*apiv1.EnrolResponse, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	l.names = append(l.names, req.Name)
	return &apiv1.EnrolResponse{}, l.err
}

func TestEnrolmentProbesAndOutlastsItsCaller(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	for name, tc := range map[string]struct {
		answer error
		want   []string
	}{
		"needed":     {nil, []string{"", "ada"}},
		"not needed": {errs.E(errs.NotFound, "", "not needed"), []string{""}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			const script = "#!/bin/sh\n: >\"$0.ran\"\n[ $2 = passwd ] || exit 2\necho ada:x:2001:2000::/home/ada:/bin/sh\n"
			if err := os.WriteFile(filepath.Join(dir, "getent"), []byte(script), 0o700); err != nil {
				t.Fatal(err)
			}
			t.Setenv("PATH", dir)
			leader := &enrolLeader{err: tc.answer}
			e := &enroller{leader: leader, reports: map[uint32]*enrolReport{}}
			interrupted, cancel := context.WithCancel(t.Context())
			cancel()
			notice := e.enrol(interrupted, 2001) + e.enrol(t.Context(), 2001)
			if notice != "" || !slices.Equal(leader.names, tc.want) {
				t.Errorf("got the notice %q and the requests %q, want only the requests %q", notice, leader.names, tc.want)
			}
			if _, err := os.Stat(filepath.Join(dir, "getent.ran")); (err == nil) != (tc.answer == nil) {
				t.Errorf("getent must run only for a report that is needed; its trace: %v", err)
			}
		})
	}
}
