package job

import (
	"context"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/bounded"
)

// userCalls limits how many of a user's queries and changes are forwarded to the leader at a time. Further calls
// wait. All users share the agent's connection, which allows 1,024 streams, and the agent needs some for itself.
const userCalls = 32

// limitUserCalls returns the server options that enforce userCalls. Submissions, waits and steps have their own
// limits.
func limitUserCalls() []grpc.ServerOption {
	slots := bounded.NewSlots(0, userCalls)
	take := func(ctx context.Context) (release func(), err error) {
		release, err = slots.Take(ctx, userAddr(callerUID(ctx)).String())
		return release, apiclient.Status(err, nil)
	}
	unary := func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if info.FullMethod != apiv1.JobService_Submit_FullMethodName && info.FullMethod != apiv1.JobService_Wait_FullMethodName {
			release, err := take(ctx)
			if err != nil {
				return nil, err
			}
			defer release()
		}
		return handle(ctx, req)
	}
	stream := func(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		if info.FullMethod == apiv1.JobService_List_FullMethodName {
			release, err := take(s.Context())
			if err != nil {
				return err
			}
			defer release()
		}
		return handle(srv, s)
	}
	return []grpc.ServerOption{grpc.UnaryInterceptor(unary), grpc.StreamInterceptor(stream)}
}
