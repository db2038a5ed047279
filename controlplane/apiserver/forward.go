package apiserver

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/traceparent"
)

// forward sends an RPC to the leader unchanged, on behalf of its caller. It makes a single attempt. Retrying is up
// to the caller, which chose the request ID.
func (r *router) forward(ctx context.Context, md metadata.MD, p service.Caller, method string, req proto.Message) (proto.Message, error) {
	if p.Forwarded {
		return nil, errs.E(errs.Unavailable, "forward "+method, "this control node is no longer the leader").WithHint("try again")
	}
	m, ok := r.methods[method]
	if !ok {
		return nil, errs.E(errs.Unimplemented, "forward", "unknown method %s", method)
	}
	out, err := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
	if err != nil {
		return nil, errs.E(errs.Internal, "forward "+method, "%w", err)
	}
	leader, conn, err := r.peers.LeaderConn()
	if err != nil {
		return nil, err
	}
	resp := out.New().Interface()
	caller := forwardingMetadata(p, md)
	caller.Set(mdRemote, service.RemoteOf(ctx))
	traceparent.Propagate(caller, md.Get(traceparent.Key))
	octx := metadata.NewOutgoingContext(ctx, caller)
	if method != v1.ClusterService_TransferLeadership_FullMethodName {
		// Cancel the call if the leader changes. A leadership transfer is exempt, because it causes that change
		// itself.
		var stop func()
		octx, stop = r.peers.CancelOnLeaderChange(octx, leader)
		defer stop()
	}
	var header metadata.MD
	if err := conn.Invoke(octx, method, req, resp, grpc.Header(&header)); err != nil {
		if octx.Err() != nil && ctx.Err() == nil {
			return nil, context.Cause(octx)
		}
		if st := status.Convert(err); st.Code() == codes.Unavailable && len(st.Details()) == 0 {
			return nil, errs.E(errs.Unavailable, "forward "+method, "the leader is not responding: %s", st.Message()).WithHint("try again")
		}
		return nil, err // the leader's error, unchanged
	}
	r.setHeader(ctx, metadata.MD{apiclient.ControlNodesHeader: header.Get(apiclient.ControlNodesHeader)})
	return resp, nil
}

// authenticateAtLeader asks the leader to authenticate a caller whose record this replica does not have yet.
func (r *router) authenticateAtLeader(ctx context.Context, md metadata.MD, p service.Caller) (service.Caller, error) {
	resp, err := r.forward(ctx, md, p, v1.IdentityService_WhoAmI_FullMethodName, &v1.WhoAmIRequest{})
	if err != nil {
		return service.Caller{}, err
	}
	who, ok := resp.(*v1.WhoAmIResponse)
	if !ok {
		return service.Caller{}, errs.E(errs.Internal, "authenticate", "the leader returned an unexpected response of type %T", resp)
	}
	kind, name, _ := strings.Cut(who.GetPrincipal(), ":")
	out := service.Caller{Role: service.RoleNamed(who.GetRole()), Name: name, Herd: who.GetHerd(), Key: p.Key, Expired: p.Expired}
	switch {
	case out.Role.String() != who.GetRole():
		return service.Caller{}, errs.E(errs.Internal, "authenticate", "the leader returned the unknown role %q", who.GetRole())
	case kind == "user":
		out = out.WithRoles(who.GetRoles())
	case kind == "account":
		out.Name, out.Account = who.GetKey(), strings.TrimPrefix(name, out.Herd+"/")
	}
	return out, nil
}

// apiMethods returns the RPCs of all services in the runink.v1 package, keyed by full method name.
func apiMethods() map[string]protoreflect.MethodDescriptor {
	out := map[string]protoreflect.MethodDescriptor{}
	protoregistry.GlobalFiles.RangeFilesByPackage("runink.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			if string(s.FullName()) == v1.JobStreamService_ServiceDesc.ServiceName { // only agents serve this service
				continue
			}
			for j := range s.Methods().Len() {
				m := s.Methods().Get(j)
				out["/"+string(s.FullName())+"/"+string(m.Name())] = m
			}
		}
		return true
	})
	return out
}
