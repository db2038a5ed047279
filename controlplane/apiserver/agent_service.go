package apiserver

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
)

// sliceLife is how long an edge certificate is good for, before TimeScale. Edges are dialed
// until the region's deadline and then stay open; a slice without a time limit may dial
// late.
const sliceLife = 24 * time.Hour

// agentService answers AgentService. Its caller is the node its certificate names.
type agentService struct {
	v1.UnimplementedAgentServiceServer
	h *Host
	p *pipelines
}

func (s *agentService) Session(stream grpc.BidiStreamingServer[v1.AgentMessage, v1.ControllerMessage]) error {
	p := PrincipalFrom(stream.Context())
	return s.p.runs.Session(stream, p.Name, p.Key)
}

func (s *agentService) PushLog(stream grpc.ClientStreamingServer[v1.LogChunk, v1.PushLogResponse]) error {
	return s.p.runs.PushLog(stream, PrincipalFrom(stream.Context()).Name)
}

// StoreLog keeps the log of a slice that has ended with the outputs of its run.
func (s *agentService) StoreLog(stream grpc.ClientStreamingServer[v1.StoreLogRequest, v1.StoreLogResponse]) error {
	ctx := stream.Context()
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return errs.E(errs.Invalid, "store log", "an upload without a message")
	}
	if err != nil {
		return err
	}
	node := PrincipalFrom(ctx)
	herd, stored, err := s.p.runs.WantsLog(ctx, node.Name, first)
	if err != nil {
		return err
	}
	if stored {
		return stream.SendAndClose(&v1.StoreLogResponse{})
	}
	pending := first.Data
	if _, err := s.p.blobs.Upload(ctx, node.String(), herd, first.Digest, first.Size, 0, func() ([]byte, error) {
		if d := pending; len(d) > 0 {
			pending = nil
			return d, nil
		}
		m, err := stream.Recv()
		return m.GetData(), err
	}); err != nil {
		return err
	}
	if err := s.p.runs.StoreLog(ctx, node.Name, first); err != nil {
		return err
	}
	return stream.SendAndClose(&v1.StoreLogResponse{})
}

// SliceGrant gives a node what only the slices placed on it may have.
func (s *agentService) SliceGrant(ctx context.Context, req *v1.SliceGrantRequest) (*v1.SliceGrantResponse, error) {
	const op = "grant slice"
	if req.Key == nil {
		return nil, errs.E(errs.Invalid, op, "the slice is not named").WithField("key")
	}
	node := PrincipalFrom(ctx).Name
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	spec, paths, err := runs.Granted(v, node, req.Key)
	if err != nil {
		return nil, err
	}
	out := &v1.SliceGrantResponse{}
	values, err := s.h.Secrets.Open(ctx, secrets.Read{
		Node: node, Run: req.Key.Run, Slice: req.Key.Slice, Epoch: req.Key.Epoch, Herd: spec.Herd, Paths: paths,
	})
	if err != nil {
		return nil, err
	}
	if len(values) > 0 {
		out.Secrets = values
	}
	if spec.MaskKey {
		if out.MaskKey, err = s.h.Secrets.MaskKey(v, spec.Herd); err != nil {
			return nil, err
		}
	}
	if len(req.Csr) == 0 {
		return out, nil
	}
	key, err := pki.RequestedKey(req.Csr)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("csr")
	}
	cert, ca, err := s.h.IssueSlice(pki.SliceID{Run: req.Key.Run, Slice: req.Key.Slice, Epoch: req.Key.Epoch}, model.Submitted(v, req.Key.Run), key, sliceLife)
	if err != nil {
		return nil, err
	}
	out.Chain, out.Ca = [][]byte{cert.Raw}, ca.Raw
	return out, nil
}
