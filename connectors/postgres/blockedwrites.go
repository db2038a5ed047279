package postgres

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/sdk/connector"
)

// The server refuses to update or delete rows of a published table unless it can publish their replica identity. The
// source never publishes such a table, but ALTER TABLE or pg_upgrade can turn a published table into one. The
// application's writes matter more than the stream, so the source then changes its publication.

// generatedColumnsVersion is the first version that refuses writes if the replica identity has an unpublished
// generated column. Virtual columns cannot be published.
const generatedColumnsVersion = 18

const publishGenerated = "(publish_generated_columns = stored)"

// blockedTable is a member of the publication that refuses updates and deletes, at least in one partition.
type blockedTable struct {
	OID  uint32
	Name string
	// These say why. If both are zero, the replica identity has a stored generated column that is not published.
	LacksIdentity bool
	Virtual       string // a virtual generated column in the replica identity
}

const blockedTablesQuery = `WITH RECURSIVE tree(member, id, generated) AS (
		SELECT prrelid, prrelid, to_jsonb(p) ->> 'pubgencols' FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid
		WHERE pubname = $1 AND (pubupdate OR pubdelete)
		UNION ALL SELECT member, inhrelid, generated FROM tree JOIN pg_inherits ON inhparent = id JOIN pg_class c ON c.oid = inhrelid WHERE relispartition)
	SELECT member, member::regclass::text, bool_or(attname IS NULL), coalesce(max(attname::text) FILTER (WHERE attgenerated = 'v'), '')
	FROM tree JOIN pg_class c ON c.oid = id
		LEFT JOIN pg_index ON indrelid = id AND indimmediate AND indisvalid AND (relreplident = 'i' AND indisreplident OR relreplident = 'd' AND indisprimary)
		LEFT JOIN pg_attribute ON attrelid = id AND NOT attisdropped AND (attgenerated = 'v' OR attgenerated = 's' AND generated <> 's')
			AND (relreplident = 'f' OR attnum = ANY((indkey::int2[])[0:indnkeyatts - 1]))
	WHERE relkind = 'r' AND (relreplident <> 'f' AND indrelid IS NULL OR attname IS NOT NULL) GROUP BY member ORDER BY 2`

func (s slot) blockedTables(ctx context.Context, c *pgx.Conn) ([]blockedTable, error) {
	rows, err := c.Query(ctx, blockedTablesQuery, string(s))
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowToStructByPos[blockedTable])
}

// unblockWrites alters the publication so that it blocks no writes. It fails if that removes a table that a source
// reads. No transaction may be open.
func (f *cdcReader) unblockWrites(ctx context.Context) error {
	blocked, err := f.pos.Slot.blockedTables(ctx, f.conn)
	if err != nil {
		return err
	}
	var failures []error
	for _, t := range blocked {
		switch {
		case t.LacksIdentity:
			err = f.unpublish(ctx, t, "it has no usable replica identity", "add a primary key, or set REPLICA IDENTITY FULL")
		case t.Virtual != "":
			err = f.unpublish(ctx, t, "its replica identity has the virtual generated column "+t.Virtual, "drop that column, or declare it STORED")
		default:
			err = f.publishGeneratedColumns(ctx)
		}
		if hasCode(err, insufficientPrivilege) {
			err = connector.Invalid("ask the publication's owner to run this now: "+t.remedy(f.pos.Slot),
				"publication %s makes the server refuse every UPDATE and DELETE of table %s, and this user is not allowed to alter it", f.pos.Slot, t.Name)
		}
		failures = append(failures, err)
	}
	return cmp.Or(failures...)
}

// remedy returns the statement that lets the table accept writes again.
func (t blockedTable) remedy(s slot) string {
	if t.LacksIdentity || t.Virtual != "" {
		return "ALTER PUBLICATION " + string(s) + " DROP TABLE ONLY " + t.Name
	}
	return "ALTER PUBLICATION " + string(s) + " SET " + publishGenerated
}

func (f *cdcReader) unpublish(ctx context.Context, t blockedTable, cause, hint string) error {
	if _, err := f.conn.Exec(ctx, t.remedy(f.pos.Slot)); err != nil {
		return err
	}
	message := fmt.Sprintf("table %s was removed from publication %s, which made the server refuse its updates and deletes, because %s", t.Name, f.pos.Slot, cause)
	if f.reads(t.OID) {
		return connector.Invalid(hint+"; then "+rereadHint, "%s", message)
	}
	fmt.Fprintln(os.Stderr, "warning: "+message)
	return nil
}

// publishGeneratedColumns updates a publication that was created on an older server.
func (f *cdcReader) publishGeneratedColumns(ctx context.Context) error {
	before, err := f.pos.Slot.readPublication(ctx, f.conn)
	if err != nil || !before.omitsGenerated {
		return err
	}
	if _, err := f.conn.Exec(ctx, blockedTable{}.remedy(f.pos.Slot)); err != nil {
		return err
	}
	if f.pos.Publication == before.version { // This change omits nothing, so it needs no warning.
		f.pos.Publication = 0
	}
	return nil
}
