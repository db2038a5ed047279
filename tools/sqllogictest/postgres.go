package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/runink/runink/tools/servers"
)

// postgres is a connection of a user who cannot read the server's files, run programs or load libraries.
type postgres struct {
	*pgconn.PgConn
	url   string
	types *pgtype.Map
}

func connectPostgres(ctx context.Context, server *servers.Postgres, timeout time.Duration) (*postgres, error) {
	url := func(user string) string {
		return fmt.Sprintf("postgres://%s:%s@%s/postgres?sslmode=disable&timezone=UTC&jit=off&statement_timeout=%d", user, server.Password, server.Address, timeout.Milliseconds())
	}
	admin, err := pgconn.Connect(ctx, url(server.User))
	if err != nil {
		return nil, err
	}
	err = admin.Exec(ctx, "CREATE USER tester PASSWORD '"+server.Password+"'; ALTER DATABASE postgres OWNER TO tester").Close()
	if err := errors.Join(err, admin.Close(ctx)); err != nil {
		return nil, err
	}
	conn, err := pgconn.Connect(ctx, url("tester"))
	if err != nil {
		return nil, err
	}
	return &postgres{conn, url("tester"), pgtype.NewMap()}, nil
}

// reconnect waits until the server has recovered from a crash, and drops the shared tables.
func (p *postgres) reconnect(ctx context.Context) error {
	if err := p.Close(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for {
		conn, err := pgconn.Connect(ctx, p.url)
		if err == nil {
			p.PgConn = conn
			return p.Exec(ctx, "DROP SCHEMA public CASCADE; CREATE SCHEMA public").Close()
		}
		if ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// reset drops the tables of the previous file. Those in the schema public remain.
func (p *postgres) reset(ctx context.Context) error {
	return p.Exec(ctx, "ROLLBACK; DISCARD TEMP; DROP SCHEMA IF EXISTS test_file CASCADE; CREATE SCHEMA test_file; SET search_path = test_file, public").Close()
}

// query runs exactly one statement.
func (p *postgres) query(ctx context.Context, statement string) (table, error) {
	result := p.ExecParams(ctx, statement, nil, nil, nil, nil).Read()
	if p.IsClosed() {
		return nil, errors.Join(errCrashed, result.Err)
	}
	if result.Err != nil {
		return nil, result.Err
	}
	rows := make(table, len(result.Rows))
	for i, row := range result.Rows {
		rows[i] = make([]*string, len(row))
		for k, value := range row {
			if value != nil {
				rows[i][k] = new(p.respell(result.FieldDescriptions[k].DataTypeOID, string(value)))
			}
		}
	}
	return rows, nil
}

// respell converts PostgreSQL's text of a value to DuckDB's.
func (p *postgres) respell(oid uint32, value string) string {
	switch typ, known := p.types.TypeForOID(oid); {
	case oid == pgtype.BoolOID:
		return fmt.Sprint(value == "t")
	case oid == pgtype.IntervalOID:
		return strings.Replace(value, "mon", "month", 1)
	case known && strings.HasPrefix(typ.Name, "_"):
		return strings.NewReplacer("{", "[", "}", "]").Replace(value)
	default:
		return value
	}
}
