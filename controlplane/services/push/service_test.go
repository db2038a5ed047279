package push_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pushrelay"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

func TestRelay(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c, _ := inprocess.StreamCluster(t)
	c.PutHerd("other", &v1.Resources{})
	w, keys := c.Worker("w1", inprocess.NewLiveSet()), make(chan *v1.SliceKey, 1)
	inprocess.Stream{Every: 100 * time.Millisecond, Status: func(as *v1.SliceAssignment, _ time.Duration) checkpoint.Status {
		if as.Key.Slice == "s0" && len(keys) == 0 {
			keys <- as.Key
		}
		return checkpoint.Status{}
	}}.Install(w).Start()
	p := inprocess.StreamPlan("shop", 2)
	p.Blocks[0].URI, p.Blocks[0].Connector.Hosts = "push://orders", []string{pushrelay.Address("orders")}
	c.MustSubmitStream(p, nil) // needs no egress rule
	key := <-keys

	runner := c.CreateKey("analytics", "runner")
	post := func(apiKey, path string, want int) {
		t.Helper()
		resp, err := c.REST(inprocess.Credential{Key: apiKey}, c.Nodes["n1"].Addr).
			Send(http.MethodPost, "/v1/herds/analytics/streams/"+path, strings.NewReader("{}\n{}"), "Idempotency-Key", "request-1")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: status %d, want %d", path, resp.StatusCode, want)
		}
	}
	post("", "shop/push/orders", http.StatusUnauthorized)
	post(c.CreateKey("analytics", "viewer"), "shop/push/orders", http.StatusForbidden)
	post(c.CreateKey("other", "admin"), "shop/push/orders", http.StatusForbidden)
	post(runner, "shop/push/sales", http.StatusNotFound)
	post(runner, "store/push/orders", http.StatusNotFound)
	post(runner, "shop/push/orders", http.StatusServiceUnavailable)

	receive := func(key *v1.SliceKey, source string) (grpc.BidiStreamingClient[v1.PushReply, v1.PushDelivery], error) {
		call, err := v1.NewPushServiceClient(w.API).Receive(c.Context())
		if err == nil {
			err = errors.Join(call.Send(&v1.PushReply{Key: key, Source: source}), inprocess.ErrOf(call.Recv()))
		}
		return call, err
	}
	if _, err := receive(key, "sales"); !errors.Is(err, errs.Denied) {
		t.Errorf("a source that the slice does not have: got %v, want Denied", err)
	}
	if _, err := receive(&v1.SliceKey{Run: key.Run, Slice: key.Slice, Epoch: key.Epoch + 1}, "orders"); !errors.Is(err, errs.Unavailable) {
		t.Errorf("another attempt: got %v, want Unavailable", err)
	}
	call, err := receive(key, "orders")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- answer(call, `"rows":2`, `"failure":{"kind":"conflict"}`) }()
	post(runner, "shop/push/orders", http.StatusOK)
	post(runner, "shop/push/orders", http.StatusConflict)
	post(runner, "shop/push/orders", http.StatusServiceUnavailable)
	if err := <-served; err != nil {
		t.Error(err)
	}
}

// answer sends the replies in turn, and disconnects at the next request.
func answer(call grpc.BidiStreamingClient[v1.PushReply, v1.PushDelivery], replies ...string) error {
	for _, reply := range replies {
		d, err := call.Recv()
		if err != nil || d.IdempotencyKey != "request-1" || string(d.Rows) != "{}\n{}" {
			return errors.Join(err, fmt.Errorf("unexpected request %v", d))
		}
		if err := call.Send(&v1.PushReply{Reply: fmt.Appendf(nil, `{"id":%d,%s}`, d.Id, reply)}); err != nil {
			return err
		}
	}
	return errors.Join(inprocess.ErrOf(call.Recv()), call.CloseSend())
}
