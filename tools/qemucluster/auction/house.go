package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/tools/qemucluster/demo"
	"github.com/runink/runink/tools/servers"
)

const lots = 100

var categories = []string{"books", "clocks", "coins", "paintings"}

// house holds the auction house's servers.
type house struct {
	broker *servers.NATS
	db     *servers.Postgres
}

// total is a count of bids and the sum of their prices.
type total struct{ bids, amount int64 }

func openHouse(ctx context.Context, owner servers.Owner) (*house, error) {
	h := &house{broker: servers.StartNATS(owner, servers.NATSOptions{}), db: servers.StartPostgres(owner)}
	return h, demo.SQL(ctx, h.db, fmt.Sprintf(`CREATE TABLE lots (id bigint PRIMARY KEY, category text NOT NULL);
		ALTER TABLE lots REPLICA IDENTITY FULL;
		INSERT INTO lots SELECT id, 'books' FROM generate_series(1, %d) AS id;
		CREATE TABLE sales (category text, window_start timestamptz, window_end timestamptz, bids bigint, amount bigint, highest bigint)`, lots))
}

func (h *house) access() demo.Access {
	return demo.Access{
		Servers: map[string]string{"localhost:4222": h.broker.Address, "localhost:5432": h.db.Address},
		Secrets: map[string]string{"bids/reader": h.broker.User + ":" + h.broker.Password, "db/user": h.db.User + ":" + h.db.Password},
	}
}

// startBidding starts a goroutine that sends 100 bids and updates one lot every second. The returned function stops
// the bidding and returns the totals. Before stopping, the goroutine sends an uncounted final bid with a timestamp
// one minute ahead, which closes all earlier windows.
func (h *house) startBidding(ctx context.Context) (stopBidding func() (total, error), err error) {
	c, err := nats.Connect(h.broker.Address, nats.UserInfo(h.broker.User, h.broker.Password))
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(c)
	if err == nil {
		_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "bids", Subjects: []string{"bids"}})
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	var sent total
	stop, failed := make(chan struct{}), make(chan error, 1)
	go func() {
		defer c.Close()
		failed <- h.bid(ctx, js, stop, &sent)
	}()
	return func() (total, error) {
		close(stop)
		err := <-failed
		return sent, err
	}, nil
}

func (h *house) bid(ctx context.Context, js jetstream.JetStream, stop <-chan struct{}, sent *total) (err error) {
	const bid = `{"lot":%d,"price":%d,"at":%q}`
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for err == nil {
		select {
		case <-tick.C:
		case <-stop:
			_, err = js.Publish(ctx, "bids", fmt.Appendf(nil, bid, 1, 0, time.Now().Add(time.Minute).UTC().Format(time.RFC3339Nano)))
			return err
		}
		lot, price := 1+rand.IntN(lots), 1+rand.Int64N(500)
		_, err = js.Publish(ctx, "bids", fmt.Appendf(nil, bid, lot, price, time.Now().UTC().Format(time.RFC3339Nano)))
		sent.bids, sent.amount = sent.bids+1, sent.amount+price
		if err == nil && sent.bids%100 == 0 {
			err = demo.SQL(ctx, h.db, fmt.Sprintf("UPDATE lots SET category = '%s' WHERE id = %d", categories[rand.IntN(len(categories))], lot))
		}
	}
	return err
}

// waitUntil waits until an aggregate SQL condition over the sales table is true.
func (h *house) waitUntil(ctx context.Context, condition string) error {
	for {
		var holds bool
		if err := demo.SQL(ctx, h.db, "SELECT coalesce("+condition+", false) FROM sales", &holds); err != nil || holds {
			return err
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// storedTotal returns the totals in the sales table.
func (h *house) storedTotal(ctx context.Context) (t total, err error) {
	err = demo.SQL(ctx, h.db, "SELECT coalesce(sum(bids), 0), coalesce(sum(amount), 0) FROM sales", &t.bids, &t.amount)
	return t, err
}
