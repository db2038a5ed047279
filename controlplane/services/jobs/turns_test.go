package jobs

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
)

// slowReader takes a message when it is told to.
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

func TestQueriesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := make(turns, 1)
		ctx, hangUp := context.WithCancel(t.Context())
		first, err := all.take(ctx)
		if err != nil {
			t.Fatal(err)
		}
		second := make(chan *turn, 1)
		go func() {
			own, err := all.take(t.Context())
			if second <- own; err != nil {
				t.Error(err)
			}
		}()
		if synctest.Wait(); len(second) > 0 {
			t.Fatal("two queries compute at once")
		}
		reader, sent := slowReader{ctx: ctx, reads: make(chan struct{})}, make(chan error)
		go func() { sent <- turnStream{reader, first}.Send(nil) }()
		next := <-second // although the reader of the first has read nothing
		close(reader.reads)
		hangUp()
		if err := <-sent; !errors.Is(err, context.Canceled) {
			t.Errorf("a query whose caller has gone continues: %v", err)
		}
		if first.leave(); len(all) != 1 {
			t.Error("a query has given up the turn of another")
		}
		next.leave()
	})
}
