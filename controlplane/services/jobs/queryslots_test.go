package jobs

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/bounded"
)

// slowReader is a stream whose Send blocks until reads delivers a value or is closed.
type slowReader struct {
	grpc.ServerStreamingServer[v1.ListJobsResponse]
	ctx   context.Context
	reads chan struct{}
}

func (r slowReader) Context() context.Context { return r.ctx }

func (r slowReader) Send(*v1.ListJobsResponse) error {
	<-r.reads
	return nil
}

func TestQuerySlotsLimitConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := querySlots{bounded.NewSlots(1, 1)}
		ctx, disconnect := context.WithCancel(t.Context())
		first, err := slots.acquire(ctx, 1)
		if err != nil {
			t.Fatal(err)
		}
		second := make(chan *querySlot, 1)
		go func() {
			slot, err := slots.acquire(t.Context(), 1)
			second <- slot
			if err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		if len(second) > 0 {
			t.Fatal("two queries hold a slot at the same time")
		}
		reader, sent := slowReader{ctx: ctx, reads: make(chan struct{})}, make(chan error)
		go func() { sent <- slotStream{reader, first}.Send(nil) }()
		next := <-second // the second query gets the slot although the first query's client has not read anything
		close(reader.reads)
		disconnect()
		if err := <-sent; !errors.Is(err, context.Canceled) {
			t.Errorf("query with a disconnected client: got %v, want context.Canceled", err)
		}
		first.release()
		if _, free := slots.TryTake("another user"); free {
			t.Error("one query released another query's slot")
		}
		next.release()
	})
}

// A user waits for one query of a busy user, and not for all that the busy user has sent from any node.
func TestUsersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const busy, other, loops = 1, 2, 200
		slots, served := querySlots{bounded.NewSlots(1, 1)}, make(chan uint32)
		query := func(node int, uid uint32) {
			slot, err := slots.acquire(service.WithCaller(t.Context(), service.Caller{Role: service.Node, Name: fmt.Sprint("n", node)}), uid)
			if err != nil {
				t.Error(err)
			}
			served <- uid
			slot.release()
		}
		for node := range loops {
			go query(node, busy)
		}
		synctest.Wait()
		go query(0, other)
		synctest.Wait()
		for turn := range loops + 1 {
			if <-served == other && turn != 1 {
				t.Errorf("the other user waited for %d queries, want 1", turn)
			}
		}
	})
}
