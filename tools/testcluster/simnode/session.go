package simnode

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

// leaderConn is the agent's connection to the leader. It wraps the agent's sessions in jobSessions.
type leaderConn struct {
	*apiclient.Client
	node *Node
}

func (c leaderConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := c.Client.NewStream(ctx, desc, method, opts...)
	if err != nil || method != v1.AgentService_Session_FullMethodName {
		return stream, err
	}
	return &jobSession{ClientStream: stream, node: c.node}, nil
}

// jobSession hides a node's job from its agent, and tells the leader that the job is running. A real attempt would
// need files and pipes, of which one process cannot have enough. The job runs until the leader withdraws it.
type jobSession struct {
	grpc.ClientStream
	node   *Node
	sendMu sync.Mutex
}

func runningStatus(job *v1.SliceKey) []*v1.SliceStatus {
	if job == nil {
		return nil
	}
	return []*v1.SliceStatus{{Run: job.Run, Slice: job.Slice, Epoch: job.Epoch, Phase: "running"}}
}

func (s *jobSession) SendMsg(m any) error {
	if hello := m.(*v1.AgentMessage).GetHello(); hello != nil {
		hello.Jobs = true
		hello.Slices = runningStatus(s.node.Status().Job)
	}
	s.sendMu.Lock()
	defer s.sendMu.Unlock()
	return s.ClientStream.SendMsg(m)
}

func (s *jobSession) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	desired := m.(*v1.ControllerMessage).GetDesired()
	if desired == nil {
		return nil
	}
	var assigned *v1.SliceAssignment
	if len(desired.Slices) > 0 { // The node has capacity for only one.
		assigned = desired.Slices[0]
	}
	desired.Slices = nil
	if proto.Equal(assigned.GetKey(), s.node.Status().Job) {
		return nil
	}
	s.node.update(func(status *Status) {
		status.JobLost = status.JobLost || status.Job != nil
		status.Job = assigned.GetKey()
		status.Grace = time.Duration(assigned.GetOutage().GetGraceMs()) * time.Millisecond
	})
	report := &v1.StatusReport{Slices: runningStatus(assigned.GetKey())}
	return s.SendMsg(&v1.AgentMessage{Message: &v1.AgentMessage_Status{Status: report}})
}
