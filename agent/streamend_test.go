package agent

import (
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// dyingLeader welcomes a node and ends the session soon afterwards, like a leader that is killed.
type dyingLeader struct {
	apiv1.UnimplementedAgentServiceServer
}

func (dyingLeader) Session(s grpc.BidiStreamingServer[apiv1.AgentMessage, apiv1.ControllerMessage]) error {
	if err := s.SendHeader(leaderHeader()); err != nil {
		return err
	}
	if _, err := s.Recv(); err != nil {
		return err
	}
	w := welcome()
	w.GetWelcome().HeartbeatMs = 1 // so that a Send is always in progress
	if err := s.Send(w); err != nil {
		return err
	}
	for range 3 {
		if _, err := s.Recv(); err != nil {
			return err
		}
	}
	return status.Error(codes.Unavailable, "this control node does not lead any more")
}

// A session ends with its stream and returns the leader's error, regardless of what its goroutines are sending at
// the time. Only one goroutine may read the stream. If a sender called Recv to learn why its Send failed, it would
// consume the error and leave the reader blocked forever.
func TestSessionEndsWithItsStream(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	apiv1.RegisterAgentServiceServer(server, dyingLeader{})
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	defer func() {
		server.Stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	}()
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	a := testAgent(t, fakeKeeper{"capabilities": func(string) any {
		return map[string]any{"capabilities": map[string]any{"policies": true}}
	}}.listen(t), fakeNetwork{})
	a.cfg.API = conn
	a.cfg.TimeScale = 1
	a.cfg.Stuck = func(reason string) { panic(reason) }
	for i := range 300 {
		a.reporter.put("r/s@1", &apiv1.SliceStatus{Run: "r", Slice: "s", Epoch: 1, Counts: map[string]*apiv1.BlockCount{"b": {In: int64(i)}}})
		done := make(chan error, 1)
		go func() { done <- a.runSession(t.Context(), time.Minute, func() {}) }()
		select {
		case err := <-done:
			if err = apiclient.FromStatus("Session", err); !errors.Is(err, errs.Unavailable) {
				t.Fatalf("session %d ended with %v, want Unavailable", i, err)
			}
		case <-time.After(30 * time.Second):
			t.Fatalf("session %d did not end with its stream", i)
		}
	}
}
