package push

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/runink/runink/internal/pushrelay"
	"github.com/runink/runink/sdk/connector"
)

// serveRelay receives requests from the cluster's API server until ctx is done or the connection breaks.
func serveRelay(ctx context.Context, in *inbox) error {
	conn, err := connector.Dial(ctx, "tcp", pushrelay.Address(in.name))
	if err != nil {
		return err
	}
	defer conn.Close()
	return fmt.Errorf("receive rows from the API server: %w", answerRelay(ctx, in, conn))
}

func answerRelay(ctx context.Context, in *inbox, conn net.Conn) error {
	// Stop reading but keep the connection open, so that the requests of the final checkpoint get their replies.
	defer context.AfterFunc(ctx, func() {
		if conn.SetReadDeadline(time.Now()) != nil {
			conn.Close()
		}
	})()
	waiting, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	var handlers sync.WaitGroup
	defer handlers.Wait()
	reply := func(id uint64, receipt pushrelay.Receipt, err error) {
		// Each reply is a single write, so concurrent replies do not mix.
		if json.NewEncoder(conn).Encode(pushrelay.Reply{ID: id, Receipt: receipt, Failure: failureOf(err)}) != nil {
			conn.Close() // the next read reports the broken connection
		}
	}
	for requests := json.NewDecoder(conn); ; {
		var relayed pushrelay.Request
		if err := requests.Decode(&relayed); err != nil {
			if ctx.Err() == nil {
				abandon()
			}
			return err
		}
		id := relayed.ID
		r, err := in.parse(relayed.Key, relayed.Body)
		if err == nil {
			err = in.admit()
		}
		if err != nil {
			reply(id, pushrelay.Receipt{}, err)
			continue
		}
		handlers.Go(func() {
			receipt, err := in.submit(waiting, r)
			in.release()
			reply(id, receipt, err)
		})
	}
}
