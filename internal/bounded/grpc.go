package bounded

import (
	"context"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/runink/runink/internal/errs"
)

// Registrar registers services with a gRPC server so that the request of a unary call passes Proto before it is decoded.
// An interceptor cannot do that, because it gets the decoded request.
type Registrar struct {
	Server grpc.ServiceRegistrar
	// Places are taken by large requests, in the name that Owner gives their caller. A call holds its place until it
	// ends, and a stream while it decodes a message.
	Places *Places
	Owner  func(context.Context) string
	// Status turns a refusal into the error of an RPC.
	Status func(error) error
}

// RegisterService implements grpc.ServiceRegistrar.
func (r Registrar) RegisterService(desc *grpc.ServiceDesc, impl any) {
	d := *desc
	d.Methods = slices.Clone(d.Methods)
	for i, m := range desc.Methods {
		d.Methods[i].Handler = func(srv any, ctx context.Context, receive func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
			call := &call{r: r, ctx: ctx, limit: Memory, receive: receive}
			defer call.leave()
			return m.Handler(srv, ctx, call.decode, next)
		}
	}
	r.Server.RegisterService(&d, impl)
}

// Stream returns ss with the same check for each message. The server's stream interceptor calls it before it looks at them.
func (r Registrar) Stream(ss grpc.ServerStream, info *grpc.StreamServerInfo) grpc.ServerStream {
	if !info.IsClientStream { // The request stays in memory for as long as the caller takes to read the answer.
		return &stream{ServerStream: ss, r: r, limit: Large}
	}
	return &stream{ServerStream: ss, r: r, limit: Memory}
}

// call receives one message.
type call struct {
	r       Registrar
	ctx     context.Context
	limit   int
	receive func(any) error
	give    func() // nil without a place
}

func (c *call) leave() {
	if c.give != nil {
		c.give()
	}
}

func (c *call) decode(into any) error {
	m, ok := into.(proto.Message)
	if !ok || isFlat(m.ProtoReflect().Descriptor()) {
		return c.receive(into)
	}
	// To a message without fields every field is unknown, so it keeps the wire form.
	var raw emptypb.Empty
	if err := c.receive(&raw); err != nil {
		return err
	}
	data := raw.ProtoReflect().GetUnknown()
	size, err := Proto(data, m.ProtoReflect().Descriptor(), c.limit)
	if err == nil && size > Large {
		c.give, err = c.r.Places.Take(c.ctx, c.r.Owner(c.ctx))
	}
	if err != nil {
		return c.r.Status(err)
	}
	if err := proto.Unmarshal(data, m); err != nil {
		return c.r.Status(errs.E(errs.Invalid, "check request", "%w", err))
	}
	return nil
}

// isFlat reports whether a message takes no more than its bytes. The pieces of uploads do, and so are not copied again.
func isFlat(d protoreflect.MessageDescriptor) bool {
	for i := range d.Fields().Len() {
		if f := d.Fields().Get(i); f.Message() != nil || f.IsList() {
			return false
		}
	}
	return true
}

type stream struct {
	grpc.ServerStream
	r     Registrar
	limit int
}

// RecvMsg implements grpc.ServerStream.
func (s *stream) RecvMsg(m any) error {
	call := &call{r: s.r, ctx: s.Context(), limit: s.limit, receive: s.ServerStream.RecvMsg}
	defer call.leave()
	return call.decode(m)
}
