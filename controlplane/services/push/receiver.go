package push

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pushrelay"
)

// receiver is the leader's end of one source's connection.
type receiver struct {
	connected  context.Context
	disconnect context.CancelCauseFunc
	deliveries chan *v1.PushDelivery

	mu      sync.Mutex
	lastID  uint64
	waiting map[uint64]chan pushrelay.Reply
}

func newReceiver(ctx context.Context) *receiver {
	r := &receiver{deliveries: make(chan *v1.PushDelivery), waiting: map[uint64]chan pushrelay.Reply{}}
	r.connected, r.disconnect = context.WithCancelCause(ctx)
	return r
}

// serve relays requests and replies until the source is disconnected.
func (r *receiver) serve(call grpc.BidiStreamingServer[v1.PushReply, v1.PushDelivery]) error {
	go func() { r.disconnect(r.readReplies(call)) }() // Recv unblocks when the handler returns.
	err := call.Send(&v1.PushDelivery{})
	for err == nil {
		select {
		case d := <-r.deliveries:
			err = call.Send(d)
		case <-r.connected.Done():
			err = context.Cause(r.connected)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (r *receiver) readReplies(call grpc.BidiStreamingServer[v1.PushReply, v1.PushDelivery]) error {
	for {
		m, err := call.Recv()
		if err != nil {
			return err
		}
		var reply pushrelay.Reply
		if err := json.Unmarshal(m.Reply, &reply); err != nil {
			return errs.E(errs.Invalid, op, "invalid reply from the source: %w", err)
		}
		if waiter := r.takeWaiter(reply.ID); waiter != nil {
			waiter <- reply
		}
	}
}

func (r *receiver) addWaiter() (id uint64, replies chan pushrelay.Reply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastID++
	r.waiting[r.lastID] = make(chan pushrelay.Reply, 1)
	return r.lastID, r.waiting[r.lastID]
}

func (r *receiver) takeWaiter(id uint64) chan pushrelay.Reply {
	r.mu.Lock()
	defer r.mu.Unlock()
	waiter := r.waiting[id]
	delete(r.waiting, id)
	return waiter
}

// push sends a request to the source and waits for its reply.
func (r *receiver) push(ctx context.Context, req *v1.PushRowsRequest) (*v1.PushRowsResponse, error) {
	id, replies := r.addWaiter()
	defer r.takeWaiter(id)
	delivery := &v1.PushDelivery{Id: id, IdempotencyKey: req.RequestId, Rows: req.Rows}
	for deliveries := r.deliveries; ; {
		select {
		case deliveries <- delivery:
			deliveries = nil
		case reply := <-replies:
			return responseOf(reply)
		case <-r.connected.Done():
			if len(replies) == 0 {
				return nil, errs.E(errs.Unavailable, op, "the source disconnected before it confirmed the rows").WithHint("send the request again with the same Idempotency-Key")
			}
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func responseOf(reply pushrelay.Reply) (*v1.PushRowsResponse, error) {
	f := reply.Failure
	if f == nil {
		return &v1.PushRowsResponse{Rows: reply.Rows, Duplicate: reply.Duplicate}, nil
	}
	kind := errs.Unavailable
	for _, k := range []errs.Kind{errs.Invalid, errs.Conflict, errs.Exhausted} {
		if k.String() == f.Kind {
			kind = k
		}
	}
	return nil, errs.E(kind, op, "%s", f.Message).WithHint("%s", f.Hint)
}
