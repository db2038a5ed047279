// Revenue is the bin/example-revenue binary, which implements `make example-revenue`.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/runink/runink/tools/qemucluster/demo"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/wait"
)

func main() { demo.Main(run) }

func run(ctx context.Context, args []string) error {
	return demo.RunExample(ctx, demo.Revenue, args, runDemo)
}

func runDemo(ctx context.Context, s *demo.Session, owner servers.Owner) (err error) {
	text, err := os.ReadFile(s.Example)
	if err != nil {
		return err
	}
	shop, err := openShop(ctx, owner)
	if err != nil {
		return err
	}
	env, err := s.NewTarget(ctx, shop.access())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, env.Close()) }()
	file := filepath.Join(s.Dir, "pipeline", filepath.Base(s.Example))
	if err := os.CopyFS(filepath.Dir(file), os.DirFS(filepath.Dir(s.Example))); err != nil {
		return err
	}
	if err := errors.Join(os.WriteFile(file, []byte(env.Rewrite(string(text))), 0o644), s.Source("servers", shop.variables())); err != nil {
		return err
	}
	addColumn := func(ctx context.Context, _ string) error {
		const statement = "ALTER TABLE orders ADD COLUMN coupon text"
		s.Say("%s", statement)
		return demo.SQL(ctx, shop.db, statement+"; UPDATE orders SET coupon = 'SPRING' WHERE id % 10 = 0")
	}
	for _, step := range []func(context.Context, string) error{env.Start, env.Kill, addColumn} {
		if err := shop.tradeDuring(ctx, func() error { return step(ctx, file) }); err != nil {
			return err
		}
		if err := awaitResults(ctx, s, shop); err != nil {
			return err
		}
	}
	for _, query := range []string{
		"SELECT * FROM read('postgres:///postgres', \"table\" => 'revenue') ORDER BY city",
		"SELECT * FROM " + lakeOrders + " WHERE id % 5 = 0 ORDER BY id DESC LIMIT 5",
	} {
		if err := s.RunCommand(ctx, "", "sql", query); err != nil {
			return err
		}
	}
	return shop.tradeDuring(context.WithoutCancel(ctx), func() error {
		s.WaitForInterrupt(ctx)
		return nil
	})
}

const lakeOrders = "read('iceberg://s3://lake/orders')"

// awaitResults waits until both sinks agree with the database, which must not change meanwhile.
func awaitResults(ctx context.Context, s *demo.Session, shop *shop) error {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if err := wait.Until(ctx, "the table revenue", func() error { return shop.checkRevenue(ctx) }); err != nil {
		return err
	}
	var rows int
	var columns, want string
	if err := demo.SQL(ctx, shop.db, "SELECT string_agg(attname, ',' ORDER BY attnum) FROM pg_attribute WHERE attrelid = 'orders'::regclass AND attnum > 0", &columns); err != nil {
		return err
	}
	if err := demo.SQL(ctx, shop.db, "SELECT count(*), string_agg(btrim(orders::text, '()'), E'\\n' ORDER BY id) FROM orders", &rows, &want); err != nil {
		return err
	}
	err := wait.Until(ctx, "the Iceberg table", func() error {
		got, err := s.CLI.Run(ctx, "sql", "--format", "csv", "SELECT * FROM "+lakeOrders+" ORDER BY id")
		if err == nil && got != columns+"\n"+want+"\n" {
			err = fmt.Errorf("its rows differ from the %d orders", rows)
		}
		return err
	})
	if err == nil {
		s.Say("the table revenue equals PostgreSQL's own answer, and Iceberg has the same %d orders as the database (%s)", rows, columns)
	}
	return err
}
