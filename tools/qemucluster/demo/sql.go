package demo

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/tools/servers"
)

// SQL executes statements. If results are given, it scans the first result row into them.
func SQL(ctx context.Context, db *servers.Postgres, text string, results ...any) error {
	c, err := pgx.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s/postgres?sslmode=disable", db.User, db.Password, db.Address))
	if err != nil {
		return err
	}
	if len(results) == 0 {
		_, err = c.Exec(ctx, text)
	} else {
		err = c.QueryRow(ctx, text).Scan(results...)
	}
	return errors.Join(err, c.Close(ctx))
}
