// Package agents implements AgentService, which handles node sessions, slice logs, and the delivery of secrets and
// certificates to slices.
package agents

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// Service defines AgentService.
func Service() service.Definition {
	nodes := service.NodeRoles()
	return service.Definition{
		Desc: &v1.AgentService_ServiceDesc,
		Rules: map[string]service.Rule{
			v1.AgentService_Session_FullMethodName:    {Allow: nodes},
			v1.AgentService_SliceGrant_FullMethodName: {Allow: nodes},
			v1.AgentService_PushLog_FullMethodName:    {Allow: nodes},
			v1.AgentService_StoreLog_FullMethodName:   {Allow: nodes},
			v1.AgentService_HoldPart_FullMethodName:   {Allow: nodes},
			v1.AgentService_FindPeer_FullMethodName:   {Allow: nodes},
		},
		New: func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
	}
}

// sliceCertLifetime makes a slice's certificate last as long as its CA. A slice cannot renew it, and may get a new peer
// after weeks. The certificate names its run, which peers check, so it is useless once that run has ended.
const sliceCertLifetime = pki.IntermediateLife

// server implements AgentService. The calling node is identified by its certificate.
type server struct {
	v1.UnimplementedAgentServiceServer
	h    *service.Host
	runs *runs.Manager
}

func (s *server) Session(stream grpc.BidiStreamingServer[v1.AgentMessage, v1.ControllerMessage]) error {
	caller := service.CallerOf(stream.Context())
	return s.runs.Session(stream, caller.Name, caller.Key)
}

func (s *server) PushLog(stream grpc.ClientStreamingServer[v1.LogChunk, v1.PushLogResponse]) error {
	return s.runs.PushLog(stream, service.CallerOf(stream.Context()).Name)
}

func (s *server) FindPeer(ctx context.Context, req *v1.FindPeerRequest) (*v1.FindPeerResponse, error) {
	p, err := s.runs.FindPeer(ctx, req.GetAddress())
	return &v1.FindPeerResponse{Peer: p}, err
}

func (s *server) HoldPart(ctx context.Context, req *v1.HoldPartRequest) (*v1.HoldPartResponse, error) {
	return &v1.HoldPartResponse{}, s.runs.HoldPart(ctx, service.CallerOf(ctx).Name, req)
}

// StoreLog stores a finished slice's log with the outputs of its run.
func (s *server) StoreLog(stream grpc.ClientStreamingServer[v1.StoreLogRequest, v1.StoreLogResponse]) error {
	ctx := stream.Context()
	first, err := stream.Recv()
	if errors.Is(err, io.EOF) {
		return errs.E(errs.Invalid, "store log", "the upload stream is empty")
	}
	if err != nil {
		return err
	}
	node := service.CallerOf(ctx)
	herd, stored, err := s.runs.WantsLog(ctx, node.Name, first)
	if err != nil {
		return err
	}
	if stored {
		return stream.SendAndClose(&v1.StoreLogResponse{})
	}
	pending := first.Data
	if _, err := s.h.Blobs.Upload(ctx, node.String(), herd, first.Digest, first.Size, 0, func() ([]byte, error) {
		if d := pending; len(d) > 0 {
			pending = nil
			return d, nil
		}
		m, err := stream.Recv()
		return m.GetData(), err
	}); err != nil {
		return err
	}
	if err := s.runs.StoreLog(ctx, node.Name, first); err != nil {
		return err
	}
	return stream.SendAndClose(&v1.StoreLogResponse{})
}

// SliceGrant returns a slice's secrets, mask key and edge certificate. Only the node on which the slice is placed
// may request them.
func (s *server) SliceGrant(ctx context.Context, req *v1.SliceGrantRequest) (*v1.SliceGrantResponse, error) {
	const op = "grant slice"
	if req.Key == nil {
		return nil, errs.E(errs.Invalid, op, "a slice key is required").WithField("key")
	}
	node := service.CallerOf(ctx).Name
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	spec, paths, err := runs.GrantedSecrets(v, node, req.Key)
	if err != nil {
		return nil, err
	}
	out := &v1.SliceGrantResponse{}
	values, err := s.h.Secrets.Open(ctx, secrets.Read{
		Node: node, Run: req.Key.Run, Slice: req.Key.Slice, Epoch: req.Key.Epoch, Herd: spec.Herd, Paths: paths,
		Use: secrets.Use{Pipeline: spec.Name, Owner: spec.Owner},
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
	cert, ca, err := s.h.Issuer.IssueSlice(s.h.Barn, pki.SliceID{Run: req.Key.Run, Slice: req.Key.Slice, Epoch: req.Key.Epoch}, model.Submitted(v, req.Key.Run), key, sliceCertLifetime)
	if err != nil {
		return nil, err
	}
	out.Chain, out.Ca = [][]byte{cert.Raw}, ca.Raw
	return out, nil
}
