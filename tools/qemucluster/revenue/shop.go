package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/runink/runink/tools/qemucluster/demo"
	"github.com/runink/runink/tools/servers"
)

const createTables = `CREATE TABLE shops (id int PRIMARY KEY, city text NOT NULL);
CREATE TABLE orders (id bigserial PRIMARY KEY, shop int NOT NULL REFERENCES shops, amount numeric(10,2) NOT NULL, status text NOT NULL);
CREATE TABLE revenue (city text PRIMARY KEY, orders bigint, total numeric(18,2), largest numeric(10,2));
CREATE FUNCTION random_city() RETURNS text RETURN (ARRAY['Lisbon', 'Nairobi', 'Osaka', 'Quito', 'Tallinn'])[1 + floor(random() * 5)];
INSERT INTO shops SELECT id, random_city() FROM generate_series(0, 19) id;
INSERT INTO orders (shop, amount, status) SELECT i % 20, random() * 500, 'paid' FROM generate_series(1, 1000) i`

// trade is one transaction. It keeps the number of orders about constant.
const trade = `INSERT INTO orders (shop, amount, status) SELECT floor(random() * 20), random() * 500, 'open' FROM generate_series(1, 5);
UPDATE orders SET status = 'paid' WHERE status = 'open' AND random() < 0.2;
UPDATE orders SET amount = amount * 0.9 WHERE id = (SELECT id FROM orders ORDER BY amount DESC LIMIT 1);
DELETE FROM orders WHERE random() < 0.002;
UPDATE shops SET city = random_city() WHERE random() < 0.02`

// shop holds the shop's servers.
type shop struct {
	db    *servers.Postgres
	store *servers.S3
}

func openShop(ctx context.Context, owner servers.Owner) (*shop, error) {
	s := &shop{db: servers.StartPostgres(owner), store: servers.StartS3(owner)}
	s.store.Bucket(owner, "lake")
	return s, demo.SQL(ctx, s.db, createTables)
}

func (s *shop) access() demo.Access {
	return demo.Access{
		Servers: map[string]string{"localhost:5432": s.db.Address, "localhost:9000": strings.TrimPrefix(s.store.Endpoint, "http://")},
		Secrets: map[string]string{"db/user": s.db.User + ":" + s.db.Password, "lake/keys": s.store.Key + ":" + s.store.Secret},
	}
}

// variables returns the environment with which commands on this machine reach the servers.
func (s *shop) variables() []string {
	host, port, _ := strings.Cut(s.db.Address, ":")
	return []string{
		"PGHOST=" + host, "PGPORT=" + port, "PGUSER=" + s.db.User, "PGPASSWORD=" + s.db.Password,
		"AWS_ENDPOINT_URL=" + s.store.Endpoint, "AWS_REGION=us-east-1", "AWS_ACCESS_KEY_ID=" + s.store.Key, "AWS_SECRET_ACCESS_KEY=" + s.store.Secret,
	}
}

// tradeDuring changes the tables before, during and after a call of f.
func (s *shop) tradeDuring(ctx context.Context, f func() error) error {
	if err := demo.SQL(ctx, s.db, trade); err != nil {
		return err
	}
	stop, result := make(chan struct{}), make(chan error)
	go func() {
		var err error
		for stopped := false; !stopped && err == nil; {
			select {
			case <-stop:
				stopped = true
			case <-time.After(250 * time.Millisecond):
			}
			err = demo.SQL(ctx, s.db, trade)
		}
		result <- err
	}()
	err := f()
	close(stop)
	return errors.Join(err, <-result)
}

// checkRevenue compares the table revenue with PostgreSQL's own answer.
func (s *shop) checkRevenue(ctx context.Context) error {
	var wrong int
	err := demo.SQL(ctx, s.db, `WITH answer AS (
		SELECT city, count(*), sum(amount), max(amount) FROM orders JOIN shops ON shops.id = shop WHERE status = 'paid' GROUP BY city)
		SELECT count(DISTINCT city) FROM ((TABLE answer EXCEPT TABLE revenue) UNION (TABLE revenue EXCEPT TABLE answer)) differences`, &wrong)
	if err == nil && wrong > 0 {
		err = fmt.Errorf("%d cities differ from PostgreSQL's answer", wrong)
	}
	return err
}
