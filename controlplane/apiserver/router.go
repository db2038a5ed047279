package apiserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"buf.build/go/protovalidate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/apiserver/viewerfilter"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// router runs the checks that every RPC must pass before its handler is called. The package comment lists them in
// order.
type router struct {
	auth     *authenticator
	policy   service.Policy
	methods  map[string]protoreflect.MethodDescriptor // keyed by full method name, "/pkg.Service/Method"
	validate protovalidate.Validator
	isLeader func() bool // reports whether this replica is the leader and is ready
	barn     *barn.Barn
	peers    *replica.Peers
	keys     *replica.Keyring
	viewers  *viewerfilter.Filter
	log      *slog.Logger

	checkMigrated  func(context.Context) error
	submissions    *service.SubmissionLog
	usedBootKeys   *sync.Map      // see service.Host
	anonymousCalls *accept.Shares // counts unauthenticated calls
	// calls and requests count calls per herd; see maxCallsPerHerd and maxRequestsPerHerd.
	calls, requests *bounded.Slots
	registrar       bounded.Registrar
}

// unary is the server's unary interceptor.
func (r *router) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (resp any, err error) {
	started := time.Now()
	defer func() {
		err = r.finish(info.FullMethod, recover(), err)
		r.recordSubmission(ctx, info.FullMethod, req, started, err)
	}()
	ctx, md, p, known, authErr := r.identify(ctx)
	if authErr != nil && known {
		return nil, authErr
	}
	rule, err := r.ruleOf(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	msg, ok := req.(proto.Message)
	if !ok {
		return nil, errs.E(errs.Internal, info.FullMethod, "the request is not a protobuf message")
	}
	if !r.isLeader() {
		switch {
		case rule.Route == service.ToLeader, rule.Route == service.ToLeaderOrStale && !wantsStale(msg),
			rule.Route == service.ToLeaderIfKnown && r.barn.Leader() != "":
			return r.forward(ctx, md, p, info.FullMethod, msg)
		case !known:
			if p, err = r.authenticateAtLeader(ctx, md, p); err != nil {
				return nil, err
			}
			ctx = service.WithCaller(ctx, p)
		}
	} else if !known {
		return nil, authErr
	}
	if p, err = rule.Authorize(info.FullMethod, p); err != nil {
		return nil, err
	}
	if p.Role == service.Netboot {
		r.usedBootKeys.Store(p.KeyID(), true)
	}
	if p, err = checkHerd(rule, p, msg); err != nil {
		return nil, err
	}
	ctx = service.WithCaller(ctx, p)
	if err := r.check(msg); err != nil {
		return nil, err
	}
	if ctx, err = r.withRequestDigest(ctx, info.FullMethod, msg); err != nil {
		return nil, err
	}
	if isEssential(info.FullMethod) {
		ctx = barn.Essential(ctx)
	}
	r.setHeader(ctx, r.controlNodes(p))
	call, err := r.viewers.Begin(ctx, msg)
	if err != nil {
		return nil, err
	}
	if resp, err = handle(ctx, req); err != nil {
		return nil, call.Error(err)
	}
	return call.Response(ctx, resp)
}

// ruleOf returns the rule of a method that this replica serves now.
func (r *router) ruleOf(ctx context.Context, method string) (service.Rule, error) {
	rule, ok := r.policy[method]
	if !ok {
		return rule, errs.E(errs.Denied, method, "no policy rule allows this method")
	}
	if servedDuringMigration(method) {
		return rule, nil
	}
	return rule, r.checkMigrated(ctx)
}

// controlNodes returns the header that tells an authenticated caller where the control nodes are. Only the leader
// tells, because another replica's list may be arbitrarily old.
func (r *router) controlNodes(p service.Caller) metadata.MD {
	if p.Name == "" || !r.isLeader() {
		return metadata.MD{}
	}
	return metadata.MD{apiclient.ControlNodesHeader: r.peers.ControlAddresses()}
}

func (r *router) setHeader(ctx context.Context, header metadata.MD) {
	if err := grpc.SetHeader(ctx, header); err != nil {
		r.log.Debug("the caller left before the response", "err", err)
	}
}

// withRequestDigest attaches a digest of the request to ctx, so that Barn can distinguish a retry from a different
// request with the same request ID. The digest is computed with a secret key, because it is stored in the Raft log
// and a request may contain secrets.
func (r *router) withRequestDigest(ctx context.Context, method string, msg proto.Message) (context.Context, error) {
	if m, ok := msg.(interface{ GetRequestId() string }); !ok || m.GetRequestId() == "" {
		return ctx, nil
	}
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(msg)
	if err != nil {
		return nil, errs.E(errs.Internal, method, "encode the request: %w", err)
	}
	v, err := r.barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	digests, err := r.keys.Derive(v, "request", method, string(b))
	if err != nil {
		return nil, err
	}
	return barn.WithRequest(ctx, digests[0], digests[1:]...), nil
}

// stream is the server's stream interceptor. Streams are not forwarded: a follower returns the leader's address, and
// the client reconnects there. The header is sent as soon as the stream is authorized, which tells the client that
// it has reached the right replica.
func (r *router) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) (err error) {
	defer func() {
		err = r.finish(info.FullMethod, recover(), err)
	}()
	ctx, md, p, known, authErr := r.identify(ss.Context())
	if authErr != nil && known {
		return authErr
	}
	rule, err := r.ruleOf(ctx, info.FullMethod)
	if err != nil {
		return err
	}
	if !r.isLeader() {
		switch {
		case rule.Route != service.ToAny:
			return errs.E(errs.Unavailable, "reach the leader", "this control node is not the leader").
				WithHint("if this lasts, check that a majority of the control nodes is running")
		case !known:
			if p, err = r.authenticateAtLeader(ctx, md, p); err != nil {
				return err
			}
			ctx = service.WithCaller(ctx, p)
		}
	} else if !known {
		return authErr
	}
	if p, err = rule.Authorize(info.FullMethod, p); err != nil {
		return err
	}
	ctx = service.WithCaller(ctx, p)
	if err := ss.SendHeader(r.controlNodes(p)); err != nil {
		return err
	}
	stream := &serverStream{ServerStream: r.registrar.Stream(ss, info), ctx: ctx, r: r, rule: rule, p: p, hadRecord: known, singleRequest: !info.IsClientStream}
	if p.IsNode() { // A node's streams carry heartbeats or data, so they are never idle for long.
		return handle(srv, stream)
	}
	err = stream.whileAuthorized(func() error { return handle(srv, stream) })
	return stream.call.Error(err)
}

// idleCheckInterval is how long a stream without messages can outlast its caller's access.
const idleCheckInterval = 2 * time.Second

// whileAuthorized calls handle, and ends the stream's context if the caller loses its access meanwhile.
func (s *serverStream) whileAuthorized(handle func() error) (err error) {
	ctx, cancel := context.WithCancel(s.ctx)
	s.ctx = ctx
	var lost error
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for retry.Sleep(ctx, idleCheckInterval) == nil {
			if err := s.revalidate(); errs.IsAny(err, errs.Unauthenticated, errs.Denied) {
				lost = err
				cancel()
			}
		}
	})
	defer func() {
		cancel()
		watcher.Wait()
		err = cmp.Or(lost, err)
	}()
	return handle()
}

// serverStream validates incoming messages and carries the caller in its context. It revalidates the caller on every
// message, because a stream can outlive the caller's node or key.
type serverStream struct {
	grpc.ServerStream
	ctx  context.Context
	r    *router
	rule service.Rule
	p    service.Caller
	call *viewerfilter.Call // set by the request; viewers cannot call the methods that take several

	hadRecord      bool          // see authenticator.revalidate
	singleRequest  bool          // the client sends only one message
	validatedIndex atomic.Uint64 // if the caller is a node: the Barn index at which its record was last checked
}

func (s *serverStream) Context() context.Context { return s.ctx }

func (s *serverStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if s.singleRequest {
		releaseRequestSlot(s.ctx)
	}
	if err := s.revalidate(); err != nil {
		return err
	}
	msg, ok := m.(proto.Message)
	if !ok {
		return errs.E(errs.Internal, "receive", "the request is not a protobuf message")
	}
	p, err := checkHerd(s.rule, s.p, msg)
	if err != nil {
		return err
	}
	s.ctx = service.WithCaller(s.ctx, p) // handlers read the caller after receiving the first message
	if err := s.r.check(msg); err != nil || !s.singleRequest {
		return err
	}
	s.call, err = s.r.viewers.Begin(s.ctx, msg)
	return err
}

// revalidate checks that the caller is still admitted. It rereads a node's record only if the state has changed.
func (s *serverStream) revalidate() error {
	r, err := s.r.auth.view()
	v, indexed := r.(barn.View)
	if err != nil || !indexed || !s.p.IsNode() {
		return s.r.auth.revalidate(s.p, s.hadRecord)
	}
	if s.validatedIndex.Load() != v.Index() {
		if err = s.r.auth.revalidate(s.p, s.hadRecord); err == nil {
			s.validatedIndex.Store(v.Index())
		}
	}
	return err
}

func (s *serverStream) SendMsg(m any) error {
	if err := s.revalidate(); err != nil {
		return err
	}
	if s.call != nil {
		var err error
		if m, err = s.call.Response(s.ctx, m); err != nil {
			return err
		}
	}
	return s.ServerStream.SendMsg(m)
}

// identify authenticates the caller, and strips the metadata that only this package may read.
func (r *router) identify(ctx context.Context) (context.Context, metadata.MD, service.Caller, bool, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	p, known, err := r.auth.authenticate(ctx, md)
	clean := md.Copy()
	for _, k := range internalMetadataKeys() {
		clean.Delete(k)
	}
	ctx = withRemote(service.WithCaller(metadata.NewIncomingContext(ctx, clean), p), md, p)
	return ctx, md, p, known, err
}

// finish converts a panic to an error, and an error to a gRPC status.
func (r *router) finish(method string, panicked any, err error) error {
	if panicked != nil {
		r.log.Error("RPC panicked", "method", method, "panic", fmt.Sprint(panicked), "stack", string(debug.Stack()))
		err = errs.E(errs.Internal, method, "internal error; see the control node's log for details")
	}
	if err == nil {
		return nil
	}
	var hint *v1.LeaderHint
	if errors.Is(err, errs.Unavailable) && !r.isLeader() {
		hint = r.peers.Leader()
	}
	if _, forwarded := status.FromError(err); !forwarded && errs.KindOf(err) == errs.Internal {
		r.log.Error("RPC failed", "method", method, "err", err)
	}
	return apiclient.Status(err, hint)
}

// checkHerd confines the caller to its own herds if the request has a herd field. An empty herd means all herds that
// the caller may see, and the handler does the filtering.
func checkHerd(r service.Rule, p service.Caller, msg proto.Message) (service.Caller, error) {
	if r.Herd != service.InRequest || p.Herd == "" {
		return p, nil
	}
	m := msg.ProtoReflect()
	f := m.Descriptor().Fields().ByName("herd")
	if f == nil || f.Kind() != protoreflect.StringKind {
		return p, errs.E(errs.Internal, "authorize", "%s has no herd field", m.Descriptor().FullName())
	}
	herd := m.Get(f).String()
	if herd != "" && !p.InHerd(herd) {
		return p, errs.E(errs.Denied, "authorize", "%s may not act in herd %q", p, herd).WithField("herd")
	}
	return p.RestrictToHerd(herd), nil
}

func wantsStale(msg proto.Message) bool {
	c, ok := msg.(interface{ GetConsistency() v1.Consistency })
	return ok && c.GetConsistency() == v1.Consistency_CONSISTENCY_STALE
}

// check validates a message against the constraints in its .proto file.
func (r *router) check(msg proto.Message) error {
	err := r.validate.Validate(msg)
	if err == nil {
		return nil
	}
	var validationErr *protovalidate.ValidationError
	if !errors.As(err, &validationErr) || len(validationErr.Violations) == 0 {
		return errs.E(errs.Internal, "validate", "%w", err)
	}
	v := validationErr.Violations[0]
	return errs.E(errs.Invalid, "check request", "%s", describeViolation(v)).WithField(protovalidate.FieldPathString(v.Proto.GetField())).
		WithHint("%s", violationHint(v.Proto.GetRuleId(), v.Proto.GetMessage()))
}

// describeViolation returns a human-readable description of a violated .proto constraint.
func describeViolation(v *protovalidate.Violation) string {
	rule := v.Proto.GetRuleId()
	format, _ := stringFormat(rule, v.Proto.GetMessage())
	switch {
	case rule == "string.min_len" && v.FieldValue.IsValid() && v.FieldValue.String() == "":
		return "a value is required"
	case format != "" && v.FieldValue.IsValid():
		return fmt.Sprintf("%.80q is not a valid %s", v.FieldValue.String(), format)
	case rule == "string.pattern" && v.FieldValue.IsValid():
		return fmt.Sprintf("%.80q %s", v.FieldValue.String(), v.Proto.GetMessage())
	}
	return v.Proto.GetMessage()
}

// stringFormat returns the name of the string format that a constraint requires, and a hint that describes the
// format. Both are empty if the constraint's own message is clear enough.
func stringFormat(rule, message string) (name, hint string) {
	switch {
	case strings.Contains(message, "[a-z0-9]([a-z0-9-]"):
		return "name", "use up to 63 lower-case letters, digits and hyphens, with no hyphen at the start or end"
	case strings.Contains(message, "|oldest|"):
		return "event cursor", "use now, oldest, or a cursor such as 4711.0, which `runink events` prints before each event"
	case strings.Contains(message, "[a-z0-9._/-]"):
		return "secret path", "use 1 to 128 characters from a-z 0-9 . _ / -, starting with a letter or a digit"
	case strings.Contains(message, "sha256:"):
		return "digest", "use sha256: followed by 64 hexadecimal digits"
	case rule == "string.min_len" && strings.Contains(message, " 12 "), rule == "string.max_len" && strings.Contains(message, " 36 "):
		return "MAC address or UUID", "use a value such as 52:54:00:12:34:56; `runink node machines` lists the MAC address and UUID of each machine that has asked to boot"
	}
	return "", ""
}

// violationHint returns a hint on how to satisfy a .proto constraint.
func violationHint(rule, message string) string {
	_, hint := stringFormat(rule, message)
	switch {
	case hint != "":
		return hint
	case strings.HasSuffix(rule, ".in"):
		return "use one of the listed values"
	case strings.HasSuffix(rule, ".min_len"), strings.HasSuffix(rule, "required"):
		return "provide a value for this field that is at least the minimum length"
	}
	return "correct that field and send the request again; nothing was changed"
}
