package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/connectors/postgres/readlock"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// splitVersion is the Version of a split: a snapshot and a range of table blocks.
type splitVersion struct {
	Snapshot string `json:"snapshot"`
	// The split covers the blocks from From up to but not including To. In the last split, To is 0, which means all
	// remaining blocks.
	From int64 `json:"from,omitempty"`
	To   int64 `json:"to,omitempty"`
}

// isWholeTable reports whether the split contains all rows.
func (v *splitVersion) isWholeTable() bool { return v.From == 0 && v.To == 0 }

// Splits implements connector.Source. All splits read the same snapshot of the database, which remains valid for as
// long as this process runs.
func (d *database) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	d.releaseSnapshot(ctx)
	d.mu.Lock()
	defer d.mu.Unlock()
	c, err := connect(ctx, &p, e.Auth)
	if err != nil {
		return nil, err
	}
	var splits []connector.Split
	if e.Follow {
		_, err = inspectCDCTable(ctx, c, p.Table)
	}
	if err == nil {
		splits, err = d.list(ctx, c, &p)
	}
	// A sample needs no snapshot, so it need not block ALTER TABLE.
	if err == nil && e.Follow {
		_, err = c.Exec(ctx, "COMMIT")
	}
	if err != nil {
		closeNow(ctx, c)
		return nil, explain(err, "inspect %s", p.SourceName())
	}
	d.snapshot = c
	if !e.Follow {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		var running sync.WaitGroup
		running.Go(func() { d.admitReaders(ctx, c) })
		d.stopAdmitting = func() {
			cancel()
			running.Wait()
		}
	}
	return splits, nil
}

// admitReaders keeps readers from waiting behind a statement that waits for holder.
func (d *database) admitReaders(ctx context.Context, holder *pgx.Conn) {
	for usable := true; usable && retry.Sleep(ctx, time.Second) == nil; {
		d.mu.Lock()
		err := readlock.Admit(ctx, holder)
		usable = !holder.IsClosed() && holder.PgConn().TxStatus() == 'T' // Otherwise Read reports the lost snapshot.
		d.mu.Unlock()
		if err != nil && usable && ctx.Err() == nil {
			fmt.Fprintf(os.Stderr, "cannot check whether a read waits for a lock: %v\n", err)
		}
	}
}

// releaseSnapshot closes the connection that Splits has left open, if any. It must not run concurrently with Splits.
func (d *database) releaseSnapshot(ctx context.Context) {
	if d.stopAdmitting != nil {
		d.stopAdmitting()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.snapshot != nil {
		closeNow(ctx, d.snapshot)
	}
	d.snapshot, d.stopAdmitting = nil, nil
}

const beginReadOnly = `BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY`

// beginRead starts a transaction in which the source's tables are locked, and have the rows of its snapshot.
func (p *parsedEndpoint) beginRead(ctx context.Context, c *pgx.Conn) (relation, error) {
	const maxAttempts = 10
	for attempt := 1; ; attempt++ {
		if err := (session{c}).Begin(ctx); err != nil {
			return relation{}, err
		}
		from, err := p.resolveRelation(ctx, c)
		if err == nil {
			err = readlock.CheckSnapshot(ctx, c)
		}
		if !errors.Is(err, readlock.ErrRewritten) || attempt == maxAttempts {
			return from, err
		}
		if _, err := c.Exec(ctx, "ROLLBACK"); err != nil {
			return relation{}, err
		}
	}
}

// disableTimeouts returns a statement that sets timeouts to 0, and skips those that the server's version lacks. If
// isLocal is true, it affects only the current transaction.
func disableTimeouts(isLocal bool, names ...string) string {
	return fmt.Sprintf("SELECT set_config(name, '0', %t) FROM unnest('{%s}'::text[]) AS name WHERE current_setting(name, true) IS NOT NULL",
		isLocal, strings.Join(names, ","))
}

func (d *database) list(ctx context.Context, c *pgx.Conn, p *parsedEndpoint) ([]connector.Split, error) {
	from, err := p.beginRead(ctx, c)
	if err != nil {
		return nil, err
	}
	// This transaction is idle for as long as the run reads its snapshot.
	if _, err := c.Exec(ctx, disableTimeouts(true, "transaction_timeout", "idle_in_transaction_session_timeout")); err != nil {
		return nil, err
	}
	var v splitVersion
	if err := c.QueryRow(ctx, `SELECT pg_export_snapshot()`).Scan(&v.Snapshot); err != nil {
		return nil, err
	}
	columns, err := columnsOf(ctx, c, from.text)
	if err != nil {
		return nil, err
	}
	d.relation, d.columns = from, columns
	// This statement reports ambiguous column names before reading starts.
	if _, err := c.Exec(ctx, "SELECT "+selectList(columns)+" FROM "+from.text+" LIMIT 0"); err != nil {
		return nil, err
	}
	if err := p.checkCollations(ctx, c, from.text, columns); err != nil {
		return nil, err
	}
	if from.blocks > d.splitBlocks {
		return d.blockRanges(p, from, v)
	}
	version, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	estimate, err := from.estimateBytes(ctx, c)
	return []connector.Split{{Name: p.SourceName(), Size: -1, Version: string(version), Estimate: estimate}}, err
}

// blockRanges divides a large table. Any process can read these splits, in the snapshot that this one holds.
func (d *database) blockRanges(p *parsedEndpoint, from relation, v splitVersion) (out []connector.Split, _ error) {
	step := d.splitBlocks
	if os.Getenv(connector.EgressEnv) != "" { // Each split costs a connection, but a cluster needs several for each node.
		step = max(step/4, 1)
	}
	for ; v.From < from.blocks; v.From += step {
		if v.To = v.From + step; v.To >= from.blocks {
			v.To = 0
		}
		version, err := json.Marshal(v)
		if err != nil {
			return nil, err
		}
		out = append(out, connector.Split{
			Name: fmt.Sprintf("%s from block %d on", p.SourceName(), v.From), Size: -1, Version: string(version),
			Estimate: min(step, from.blocks-v.From) * from.blockBytes, Readers: p.connections,
		})
	}
	return out, nil
}

// estimateBytes returns about how large the rows are.
func (r relation) estimateBytes(ctx context.Context, c *pgx.Conn) (int64, error) {
	if r.blocks > 0 {
		return r.blocks * r.blockBytes, nil
	}
	var plans []struct {
		Plan struct {
			Rows  float64 `json:"Plan Rows"`
			Width float64 `json:"Plan Width"`
		}
	}
	if err := c.QueryRow(ctx, "EXPLAIN (FORMAT JSON) SELECT * FROM "+r.text).Scan(&plans); err != nil || len(plans) == 0 {
		return 0, err
	}
	return int64(min(plans[0].Plan.Rows*plans[0].Plan.Width, sqldb.MaxEstimate)), nil
}

// relation is the table or query that a source reads.
type relation struct {
	oid          uint32 // 0 for a query
	text         string // as written in a FROM clause
	blocks       int64  // the table's size if block ranges can be read independently, otherwise 0
	blockBytes   int64
	conditions   []string // select the rows to read
	supportsCopy bool     // COPY can read it by name, which takes a sixth less server time than a query
}

// resolveRelation also locks the tables, because a snapshot does not keep them from being truncated or dropped.
func (p *parsedEndpoint) resolveRelation(ctx context.Context, c *pgx.Conn) (relation, error) {
	if p.Table == "" {
		r := relation{text: "(" + p.Query + "\n) AS q"} // the query may end with a comment
		return r, readlock.Acquire(ctx, c, r.text)
	}
	t, err := findTable(ctx, c, p.Table)
	if err != nil {
		return relation{}, err
	}
	r := relation{oid: t.oid, text: t.name()}
	if err := readlock.Acquire(ctx, c, r.text); err != nil {
		return relation{}, err
	}
	// Servers before version 14 would scan the whole table for each block range, so the table is not split on them.
	// attgenerated is read through to_jsonb, because servers before version 12 do not have that column.
	err = c.QueryRow(ctx, `SELECT CASE WHEN relkind = 'r' AND NOT relhassubclass AND current_setting('server_version_num')::int >= 140000
			THEN coalesce(pg_relation_size(oid), 0) / current_setting('block_size')::bigint ELSE 0 END,
		current_setting('block_size')::bigint,
		relkind = 'r' AND NOT relhassubclass AND NOT EXISTS (
			SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND to_jsonb(a) ->> 'attgenerated' <> '')
		FROM pg_class c WHERE oid = $1`, t.oid).Scan(&r.blocks, &r.blockBytes, &r.supportsCopy)
	return r, err
}

// Read implements connector.Source.
func (d *database) Read(ctx context.Context, e connector.Endpoint, s connector.Split, w io.Writer) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	var v splitVersion
	if err := json.Unmarshal([]byte(s.Version), &v); err != nil {
		return fmt.Errorf("read %s: invalid split version: %w", s.Name, err)
	}
	if v.Snapshot == "" {
		return explain(d.incrementalReader(&p, e.Auth).Read(ctx, s, w), "read %s", s.Name)
	}
	c, err := connect(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer closeNow(ctx, c)
	if _, err := c.Exec(ctx, beginReadOnly); err != nil {
		return explain(err, "read %s", s.Name)
	}
	if !e.Follow {
		_, err = c.Exec(ctx, "SET TRANSACTION SNAPSHOT '"+v.Snapshot+"'")
	}
	if err != nil {
		_, refused := errors.AsType[*pgconn.PgError](err)
		return &connector.Error{
			Err: explain(err, "read %s from the snapshot taken when the run started", s.Name), Stale: refused,
			Hint: "run the pipeline again: the server or the process that held the snapshot has stopped. If the address is shared by several replicas, connect to just one of them",
		}
	}
	return explain(copyOut(ctx, c, &p, v, e.Follow, w), "read %s", s.Name)
}

// readSettings makes every read return the rows in the same order, and in formats that do not depend on the server's
// configuration.
const readSettings = `SET LOCAL synchronize_seqscans = off; SET LOCAL max_parallel_workers_per_gather = 0;
	SET LOCAL TimeZone = 'UTC'; SET LOCAL DateStyle = 'ISO'; SET LOCAL IntervalStyle = 'iso_8601';
	SET LOCAL standard_conforming_strings = on; SET LOCAL extra_float_digits = 3; SET LOCAL bytea_output = 'hex'`

func copyOut(ctx context.Context, c *pgx.Conn, p *parsedEndpoint, v splitVersion, follow bool, w io.Writer) error {
	if _, err := c.PgConn().Exec(ctx, readSettings).ReadAll(); err != nil {
		return err
	}
	from, err := p.resolveRelation(ctx, c)
	if err != nil {
		return err
	}
	columns, err := columnsOf(ctx, c, from.text)
	if err != nil {
		return err
	}
	if follow {
		return writeLines(ctx, c, v.query(from, columns), newRowEncoder(columns, p.addedColumns, nil), w)
	}
	from = p.withinRange(from, columns)
	p.selectExactly(columns)
	source := "(" + v.query(from, columns) + ")"
	if names, ok := copyColumnList(columns); ok && from.supportsCopy && v.isWholeTable() {
		source = from.text + " (" + names + ")"
	}
	return copyTo(ctx, c, w, source)
}

func copyTo(ctx context.Context, c *pgx.Conn, w io.Writer, source string) error {
	_, err := c.PgConn().CopyTo(ctx, w, "COPY "+source+" TO STDOUT WITH (FORMAT csv, HEADER, ENCODING 'UTF8')")
	return err
}

// query returns the SELECT statement for a split's rows.
func (v *splitVersion) query(from relation, columns []sourceColumn) string {
	query, conditions := "SELECT "+selectList(columns)+" FROM "+from.text, from.conditions
	if v.From > 0 || v.To > 0 {
		conditions = append(conditions, fmt.Sprintf("ctid >= '(%d,0)'", v.From))
	}
	if v.To > 0 {
		conditions = append(conditions, fmt.Sprintf("ctid < '(%d,0)'", v.To))
	}
	if len(conditions) == 0 {
		return query
	}
	return query + " WHERE " + strings.Join(conditions, " AND ")
}
