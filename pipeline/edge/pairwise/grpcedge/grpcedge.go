// Package grpcedge carries the edges of package pairwise between nodes, using one gRPC stream per edge, with mTLS.
//
// Each end verifies the other's certificate against the slice CA, and checks that its URI identifies the expected
// slice and epoch. Messages consist of frames, which are packed if that saves enough space. The codec passes their
// bytes to the transport without copying. Flow control is left to HTTP/2, with windows large enough to saturate a
// link.
//
// Linking gRPC adds about a millisecond to a binary's startup time, so a generated main package imports this package
// only if its plan has edges between slices.
package grpcedge

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pause"
	"github.com/runink/runink/pipeline/edge"
	"github.com/runink/runink/pipeline/edge/pairwise"
	"github.com/runink/runink/pipeline/edge/slicetls"
	"github.com/runink/runink/sdk/frame"
)

const (
	service = "runink.edge.v1.Edge"
	method  = "Carry"
	// A stream's window covers the bandwidth-delay product of 10 Gbit/s at 3 ms. If a slice has more than two
	// incoming streams, they share connWindow.
	streamWindow = 4 << 20
	connWindow   = 8 << 20
	ioBuffer     = 256 << 10
	maxMessage   = frame.MaxBody + 4<<20
	// ackTimeout limits how long Close waits for producers to receive their acknowledgements. If a producer has died
	// in the meantime, its region fails anyway.
	ackTimeout = 10 * time.Second
	// If nothing is received for pingAfter, a keepalive ping is sent. The connection is closed if nothing
	// arrives for maxSilence. Two workers that are partitioned only from each other keep their leases, so
	// without keepalives they would wait 15 minutes for TCP to time out.
	pingAfter  = 10 * time.Second
	maxSilence = 22 * time.Second
	// maxBatch is the maximum number of bytes of small frames that are combined into one message.
	maxBatch = 512 << 10
	// backChannelHeader signals that the consumer can send messages back and unpack packed frames. Consumers from
	// older releases can do neither.
	backChannelHeader = "runink-tells"
)

// codec passes frames through unchanged. It takes a *[]byte when receiving and a [][]byte when sending.
type codec struct{}

// Marshal implements encoding.CodecV2.
func (codec) Marshal(v any) (mem.BufferSlice, error) {
	fs, ok := v.([][]byte)
	if !ok {
		return nil, fmt.Errorf("edge codec: unexpected type %T", v)
	}
	out := make(mem.BufferSlice, len(fs))
	for i, f := range fs {
		out[i] = mem.SliceBuffer(f)
	}
	return out, nil
}

// Unmarshal implements encoding.CodecV2.
func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	p, ok := v.(*[]byte)
	if !ok {
		return fmt.Errorf("edge codec: unexpected type %T", v)
	}
	*p = data.Materialize()
	return nil
}

// Name implements encoding.CodecV2.
func (codec) Name() string { return "runink-frames" }

// Network implements pairwise.Network.
type Network struct{}

var _ pairwise.Network = Network{}

// listener implements pairwise.Listener.
type listener struct {
	srv *grpc.Server
	in  map[int]*incoming
	wg  sync.WaitGroup

	mu  sync.Mutex
	err error
}

// incoming is the receiving end of the edge from one expected producer.
type incoming struct {
	want     pairwise.Peer
	frames   chan []byte
	once     sync.Once     // the first producer to pass the checks claims the edge
	complete atomic.Bool   // the End frame has arrived, and only its acknowledgement remains
	end      chan struct{} // closed when the producer's stream has ended
	err      error         // why the stream ended; set before end is closed

	sendMu sync.Mutex
	stream grpc.ServerStream // set before the first frame
}

// Listen implements pairwise.Network.
func (Network) Listen(ctx context.Context, addr string, id pairwise.Endpoint, producers []pairwise.Peer) (pairwise.Listener, error) {
	identity, err := slicetls.Load(id.Cert, id.Key, id.CA)
	if err != nil {
		return nil, err
	}
	lis, err := id.Pauses.Listen(ctx, addr, maxSilence)
	if err != nil {
		return nil, errs.E(errs.Unavailable, "listen for edges", "%w", err)
	}
	l := &listener{in: map[int]*incoming{}}
	for _, p := range producers {
		l.in[p.Hello.Edge] = &incoming{want: p, frames: make(chan []byte, 4), end: make(chan struct{})}
	}
	l.srv = grpc.NewServer(
		grpc.Creds(credentials.NewTLS(identity.Server())), grpc.ForceServerCodecV2(codec{}), grpc.MaxRecvMsgSize(maxMessage),
		grpc.InitialWindowSize(connWindow/int32(max(len(producers), 2))), grpc.InitialConnWindowSize(connWindow),
		grpc.ReadBufferSize(ioBuffer), grpc.WriteBufferSize(ioBuffer),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pause.NoPingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingAfter / 2}),
	)
	l.srv.RegisterService(&grpc.ServiceDesc{
		ServiceName: service, HandlerType: (*any)(nil),
		Streams: []grpc.StreamDesc{{
			StreamName: method, ClientStreams: true, ServerStreams: true,
			Handler: func(_ any, s grpc.ServerStream) error { return l.serveStream(s) },
		}},
	}, l)
	l.wg.Go(func() {
		if err := l.srv.Serve(lis); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			l.setErr(errs.E(errs.Unavailable, "listen for edges", "%w", err))
		}
	})
	return l, nil
}

func (l *listener) setErr(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
}

// Err implements pairwise.Listener.
func (l *listener) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// Close implements pairwise.Listener by ending every stream. A reader may see the End frame and call Close before the
// acknowledgement has been sent. So if all streams are complete, Close first flushes their acknowledgements.
// Otherwise a producer that delivered everything would report a failure.
func (l *listener) Close() error {
	allComplete := true
	for _, in := range l.in {
		allComplete = allComplete && in.complete.Load()
	}
	if allComplete {
		timer := time.AfterFunc(ackTimeout, l.srv.Stop)
		l.srv.GracefulStop()
		timer.Stop()
	}
	l.srv.Stop()
	l.wg.Wait()
	return nil
}

// serveStream handles the stream from one producer.
func (l *listener) serveStream(s grpc.ServerStream) error {
	var msg []byte
	if err := s.RecvMsg(&msg); err != nil {
		return err
	}
	h, err := pairwise.ReadHello(bytes.NewReader(msg))
	if err != nil {
		l.setErr(err)
		return status.Error(codes.InvalidArgument, err.Error())
	}
	in, err := l.admit(s.Context(), h)
	if err != nil {
		l.setErr(err)
	}
	if serr := s.SetHeader(metadata.Pairs(backChannelHeader, "1")); serr != nil {
		return serr
	}
	if serr := s.SendMsg([][]byte{{pairwise.Answer(err)}}); serr != nil || err != nil {
		return serr
	}
	in.stream = s
	err = in.receive(s)
	in.err = err
	close(in.end)
	return err
}

// admit checks whether a producer may use the edge that it requests.
func (l *listener) admit(ctx context.Context, h pairwise.Hello) (*incoming, error) {
	const op = "accept edge"
	in := l.in[h.Edge]
	if in == nil {
		return nil, errs.E(errs.Denied, op, "this slice has no incoming edge %d", h.Edge)
	}
	if err := h.Check(in.want.Hello); err != nil {
		return nil, err
	}
	p, _ := peer.FromContext(ctx)
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || slicetls.PeerURI(&info.State) != in.want.URI {
		return nil, errs.E(errs.Denied, op, "edge %d: the peer's certificate does not belong to %s", h.Edge, in.want.URI)
	}
	first := false
	in.once.Do(func() { first = true })
	if !first {
		return nil, errs.E(errs.Conflict, op, "edge %d already has a producer", h.Edge)
	}
	return in, nil
}

// receive splits each message into its frames and passes them to the reader.
func (in *incoming) receive(s grpc.ServerStream) error {
	for {
		var msg []byte
		if err := s.RecvMsg(&msg); err != nil {
			if errors.Is(err, io.EOF) {
				return status.Error(codes.DataLoss, "the stream ended without an end frame")
			}
			if status.Code(err) == codes.Canceled { // gRPC does not report the cause
				return errors.New("connection lost: the remote slice exited, or its node is not responding")
			}
			return err
		}
		for len(msg) > 0 {
			var f []byte
			if edge.IsPacked(msg) {
				f, msg = edge.Unpack(msg)
			} else if n, err := frame.Size(msg); err == nil && n <= len(msg) {
				f, msg = msg[:n:n], msg[n:]
			}
			if n, err := frame.Size(f); err != nil || n != len(f) {
				return status.Error(codes.DataLoss, "malformed frame")
			}
			h, _ := frame.ParseHeader(f) // already validated by Size
			if h.Kind == frame.End {
				in.complete.Store(true)
			}
			select {
			case in.frames <- f:
			case <-s.Context().Done():
				return s.Context().Err()
			}
			if h.Kind == frame.End {
				return in.send([]byte{pairwise.Answer(nil)})
			}
		}
	}
}

func (in *incoming) send(msg []byte) error {
	in.sendMu.Lock()
	defer in.sendMu.Unlock()
	return in.stream.SendMsg([][]byte{msg})
}

// SendBack sends a message back to the producer. It is safe for concurrent use, and may be called between the first
// frame and the End frame.
func (in *incoming) SendBack(_ context.Context, m frame.Back) error {
	msg, err := binary.Append(nil, binary.LittleEndian, &m)
	if err == nil {
		err = in.send(msg)
	}
	if err != nil {
		return errs.E(errs.Unavailable, "receive on "+in.want.Hello.String(), "%w", err).WithHint(unreachableHint)
	}
	return nil
}

// Receiver implements pairwise.Listener.
func (l *listener) Receiver(id int) pairwise.Receiver { return l.in[id] }

// Recv implements pairwise.Receiver.
func (in *incoming) Recv(ctx context.Context) ([]byte, error) {
	select {
	case f := <-in.frames:
		return f, nil
	default:
	}
	select {
	case f := <-in.frames:
		return f, nil
	case <-in.end:
		select {
		case f := <-in.frames:
			return f, nil
		default:
		}
		if in.err == nil {
			return nil, io.EOF
		}
		return nil, errs.E(errs.Unavailable, "receive on "+in.want.Hello.String(), "%w", in.err).WithHint(unreachableHint)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// producer is the sending end of an edge.
type producer struct {
	conn   *grpc.ClientConn
	stream grpc.ClientStream
	q      *pairwise.Queue
	hello  pairwise.Hello
	cancel context.CancelFunc
	done   chan struct{}

	recvMu         sync.Mutex
	hasBackChannel bool // the consumer can send messages back
}

// duplexProducer is a producer whose consumer can send messages back.
type duplexProducer struct{ *producer }

// RecvBack returns the next message from the consumer. It must return before Close is called.
func (p duplexProducer) RecvBack(ctx context.Context) (m frame.Back, err error) {
	stop := context.AfterFunc(ctx, p.cancel)
	defer stop()
	msg, err := p.receive()
	if err == nil {
		_, err = binary.Decode(msg, binary.LittleEndian, &m)
	}
	if err != nil {
		return m, p.wrapErr(err)
	}
	return m, nil
}

func (p *producer) receive() (msg []byte, err error) {
	p.recvMu.Lock()
	defer p.recvMu.Unlock()
	err = p.stream.RecvMsg(&msg)
	return msg, err
}

// Dial implements pairwise.Network.
func (Network) Dial(ctx, connectCtx context.Context, addr string, id pairwise.Endpoint, self pairwise.Hello, consumerURI string) (pairwise.Sender, error) {
	const op = "open edge"
	identity, err := slicetls.Load(id.Cert, id.Key, id.CA)
	if err != nil {
		return nil, err
	}
	conn, err := grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(credentials.NewTLS(identity.Client(consumerURI))),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec{}), grpc.WaitForReady(true), grpc.MaxCallSendMsgSize(maxMessage)),
		grpc.WithInitialWindowSize(streamWindow), grpc.WithInitialConnWindowSize(connWindow),
		grpc.WithReadBufferSize(ioBuffer), grpc.WithWriteBufferSize(ioBuffer),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return id.Pauses.Dial(ctx, addr, maxSilence) }),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: pause.NoPingTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			MinConnectTimeout: 5 * time.Second,
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
		}),
	)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(connectCtx, cancel)
	p := &producer{conn: conn, q: pairwise.NewQueue(), hello: self, cancel: cancel, done: make(chan struct{})}
	err = p.open(ctx)
	if !stop() && err == nil {
		err = context.Cause(connectCtx)
	}
	if err != nil {
		if connectCtx.Err() != nil {
			err = errs.E(errs.Timeout, op, "%s at %s: %w", self, addr, err)
		}
		cancel()
		return nil, errors.Join(err, conn.Close())
	}
	go func() {
		defer close(p.done)
		p.write()
	}()
	if p.hasBackChannel {
		return duplexProducer{p}, nil
	}
	return p, nil
}

func (p *producer) open(ctx context.Context) error {
	desc := &grpc.StreamDesc{StreamName: method, ClientStreams: true, ServerStreams: true}
	s, err := p.conn.NewStream(ctx, desc, "/"+service+"/"+method)
	if err != nil {
		return p.wrapErr(err)
	}
	p.stream = s
	if err := s.SendMsg([][]byte{p.hello.Append(nil)}); err != nil {
		return p.wrapErr(err)
	}
	var answer []byte
	if err := s.RecvMsg(&answer); err != nil {
		return p.wrapErr(err)
	}
	if len(answer) != 1 {
		return errs.E(errs.Corrupt, "open edge", "invalid handshake response of %d bytes", len(answer))
	}
	header, err := s.Header()
	if err != nil {
		return p.wrapErr(err)
	}
	p.hasBackChannel = len(header.Get(backChannelHeader)) > 0
	return pairwise.AnswerError(answer[0], p.hello)
}

func (p *producer) wrapErr(err error) error {
	return errs.E(errs.Unavailable, "send on "+p.hello.String(), "%w", err).WithHint(unreachableHint)
}

// unreachableHint is the hint for a lost connection between slices.
const unreachableHint = "if both slices are healthy, check that their nodes can reach each other over UDP"

func (p *producer) write() {
	for {
		fs := p.q.Take()
		if fs == nil {
			return
		}
		for i := 0; i < len(fs) && p.hasBackChannel; i++ {
			fs[i] = edge.Pack(fs[i])
		}
		for len(fs) > 0 {
			n, size := 1, len(fs[0])
			for n < len(fs) && size+len(fs[n]) <= maxBatch {
				size += len(fs[n])
				n++
			}
			if err := p.stream.SendMsg(fs[:n]); err != nil {
				if _, rerr := p.receive(); rerr != nil { // the receive error holds the actual cause
					err = rerr
				}
				p.q.Fail(p.wrapErr(err))
				return
			}
			fs = fs[n:]
		}
	}
}

// Send implements pairwise.Sender.
func (p *producer) Send(ctx context.Context, f []byte) error { return p.q.Put(ctx, f) }

// Share calls Queue.Share on the producer's queue.
func (p *producer) Share(edges int) { p.q.Share(edges) }

// Close implements pairwise.Sender. It waits until the consumer has acknowledged the End frame.
func (p *producer) Close(ctx context.Context) error {
	stop := context.AfterFunc(ctx, p.cancel)
	defer stop()
	p.q.Close()
	<-p.done
	err := p.q.Err()
	if err == nil {
		if _, err = p.receive(); err == nil {
			err = p.stream.CloseSend()
		}
		if err != nil {
			err = p.wrapErr(err)
		}
	}
	p.cancel()
	return errors.Join(err, p.conn.Close())
}

// Abort closes the edge without sending an End frame.
func (p *producer) Abort() {
	p.q.Fail(errs.E(errs.Unavailable, "send on "+p.hello.String(), "the edge was aborted"))
	p.cancel()
	_ = p.conn.Close()
	<-p.done
}
