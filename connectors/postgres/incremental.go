package postgres

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

var _ connector.Continuer = (*database)(nil)

// Continue implements connector.Continuer, which lets a run resume where the previous run stopped. Unlike Splits, it
// does not export a snapshot for the readers, because the snapshot would end when this process exits.
func (d *database) Continue(ctx context.Context, e connector.Endpoint, from connector.Position) ([]connector.Split, connector.Position, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, from, err
	}
	splits, next, err := d.incrementalReader(&p, e.Auth).Continue(ctx, from)
	return splits, next, explain(err, "inspect %s", p.SourceName())
}

func (d *database) incrementalReader(p *parsedEndpoint, auth string) *sqldb.IncrementalReader {
	return &sqldb.IncrementalReader{Location: &p.Location, Limits: d.limits, Open: func(ctx context.Context) (*sqldb.Table, error) {
		c, err := connect(ctx, p, auth)
		if err != nil {
			return nil, err
		}
		t, err := session{c}.table(ctx, p)
		if err != nil {
			closeNow(ctx, c)
		}
		return t, err
	}}
}

// session implements sqldb.Session.
type session struct{ conn *pgx.Conn }

// table starts the first transaction and inspects the source.
func (s session) table(ctx context.Context, p *parsedEndpoint) (*sqldb.Table, error) {
	from, err := p.beginRead(ctx, s.conn)
	if err != nil {
		return nil, err
	}
	columns, err := columnsOf(ctx, s.conn, from.text)
	if err != nil {
		return nil, err
	}
	if err := p.checkCollations(ctx, s.conn, from.text, columns); err != nil {
		return nil, err
	}
	p.selectExactly(columns)
	t := &sqldb.Table{
		Session: s, From: from.text, Columns: selectList(columns), CursorColumn: quote(p.CursorColumn),
		ServerID: "concat_ws(' ', pg_postmaster_start_time(), inet_server_addr(), inet_server_port())",
	}
	for _, x := range columns {
		t.ColumnNames = append(t.ColumnNames, quote(x.name))
		if x.name == p.CursorColumn {
			t.Type = x.typ.name
		}
	}
	// Unlike the OID, the file also changes with TRUNCATE. A partitioned table has no file.
	if t.Generation, err = s.Value(ctx, fmt.Sprintf("SELECT coalesce(pg_relation_filenode(oid), oid) FROM pg_class WHERE oid = %d AND relkind <> 'v'", from.oid)); err != nil {
		return nil, err
	}
	t.Key, err = queryStrings(ctx, s.conn, `SELECT quote_ident(attname) FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY(indkey)
		WHERE indrelid = $1 AND indisprimary ORDER BY attnum`, from.oid)
	return t, err
}

// Begin implements sqldb.Session.
func (s session) Begin(ctx context.Context) error {
	_, err := s.conn.PgConn().Exec(ctx, beginReadOnly+"; "+readSettings).ReadAll()
	return err
}

// CSV implements sqldb.Session.
func (s session) CSV(ctx context.Context, w io.Writer, query string) error {
	return copyTo(ctx, s.conn, w, "("+query+")")
}

// Value implements sqldb.Session.
func (s session) Value(ctx context.Context, query string) (string, error) {
	result := s.conn.PgConn().ExecParams(ctx, query, nil, nil, nil, nil).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		return "", result.Err
	}
	return string(result.Rows[0][0]), nil
}

// Literal implements sqldb.Session. PostgreSQL casts the literal to the type of the column that it is compared with.
func (session) Literal(value string) string { return "'" + strings.ReplaceAll(value, "'", "''") + "'" }

// Hash implements sqldb.Session.
func (session) Hash(columns []string) string {
	return "encode(sha256(convert_to(ROW(" + strings.Join(columns, ", ") + ")::text, 'UTF8')), 'hex')"
}

// Writers implements sqldb.Session. It finds the transactions that are writing to the source in pg_locks, which
// every user can read. None is missed, because a writer locks its table before it allocates a cursor value. The
// source's tables, including the base tables of views, are those on which this session holds locks. On a standby, no
// writers are visible.
func (s session) Writers(ctx context.Context, _ string) (func() (bool, error), error) {
	writers, err := queryStrings(ctx, s.conn, `WITH locks AS (SELECT * FROM pg_locks WHERE locktype = 'relation')
		SELECT DISTINCT theirs.virtualtransaction FROM locks theirs JOIN locks ours USING (database, relation)
		WHERE ours.pid = pg_backend_pid() AND theirs.mode = 'RowExclusiveLock' AND relation >= $1`, firstUserOID)
	if err != nil {
		return nil, err
	}
	_, err = s.conn.Exec(ctx, "COMMIT")
	return func() (ended bool, err error) {
		err = s.conn.QueryRow(ctx, `SELECT NOT EXISTS (SELECT FROM pg_locks WHERE virtualtransaction = ANY($1::text[]))`, writers).Scan(&ended)
		return ended, err
	}, err
}

// firstUserOID is PostgreSQL's FirstNormalObjectId. System catalogs have smaller OIDs.
const firstUserOID = uint32(16384)

// Close implements sqldb.Session.
func (s session) Close() { closeNow(context.Background(), s.conn) }
