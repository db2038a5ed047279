package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/sdk/connector"
)

// slotPublication describes the PostgreSQL publication that selects the tables of a slot.
type slotPublication struct {
	version uint32 // see position.Publication; 0 if there is no publication
	// complete is true if it omits no change of its tables, and reports changes by partition.
	complete bool
	// omitsGenerated is true if the server could publish stored generated columns, but does not.
	omitsGenerated bool
	members        map[uint32]uint32 // leafState.Membership by table; empty unless complete
}

func (s slot) readPublication(ctx context.Context, c *pgx.Conn) (p slotPublication, err error) {
	// The row filter and the column list are read through to_jsonb, because servers before version 15 do not have
	// those catalog columns.
	err = c.QueryRow(ctx, `SELECT xmin::text::bigint, pubinsert AND pubupdate AND pubdelete AND pubtruncate AND NOT pubviaroot AND NOT puballtables
			AND NOT EXISTS (SELECT FROM pg_publication_rel r WHERE prpubid = p.oid AND coalesce(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NOT NULL),
			to_jsonb(p) ->> 'pubgencols' IS NOT DISTINCT FROM 'n',
			(SELECT json_object_agg(prrelid::bigint, oid::bigint) FROM pg_publication_rel WHERE prpubid = p.oid)
		FROM pg_publication p WHERE pubname = $1`, string(s)).Scan(&p.version, &p.complete, &p.omitsGenerated, &p.members)
	if errors.Is(err, pgx.ErrNoRows) {
		return p, nil
	}
	if !p.complete {
		p.members = nil
	}
	return p, err
}

func (f *cdcReader) errUnpublished() error {
	return errRereadNeeded("publication %s was dropped or altered", f.pos.Slot)
}

// unpublishedTables returns the tables that the publication lacks. A partitioned table is published as a whole only if
// future partitions inherit a replica identity, because the server would refuse their updates otherwise.
func (f *cdcReader) unpublishedTables() (names []string) {
	for _, c := range f.captures {
		for _, l := range c.table.leaves {
			switch {
			case c.state.Leaves[l.oid].Membership != 0:
			case c.table.hasKey:
				names = append(names, c.table.name())
			default:
				names = append(names, l.name())
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// publishTables creates the publication, or adds the missing tables to it.
func (f *cdcReader) publishTables(ctx context.Context) error {
	name, tables := string(f.pos.Slot), strings.Join(f.unpublishedTables(), ", ")
	if f.publication.complete && tables == "" {
		return nil
	}
	statement, action := "ALTER PUBLICATION "+name+" ADD TABLE "+tables, "add a table to the publication"
	if !f.publication.complete {
		statement, action = "CREATE PUBLICATION "+name, "create a publication"
		if tables != "" {
			statement += " FOR TABLE " + tables
		}
		if majorVersion(f.conn.PgConn()) >= generatedColumnsVersion {
			statement += " WITH " + publishGenerated
		}
		if f.publication.version != 0 {
			statement, f.pos.Publication = "DROP PUBLICATION "+name+"; "+statement, 0
		}
	}
	_, err := f.conn.Exec(ctx, statement)
	if hasCode(err, insufficientPrivilege) {
		return connector.Invalid("ask the table's owner to run this once: "+statement, "this user is not allowed to %s", action)
	}
	return err
}

// reads reports whether a source has started to read a table or partition.
func (f *cdcReader) reads(oid uint32) bool {
	return slices.ContainsFunc(f.captures, func(c *capture) bool { return c.state != nil && (c.state.OID == oid || c.state.Leaves[oid] != nil) })
}

// warnOfUnusedTables names the published tables that no source reads. They are not removed, because --rollback may
// return to a version of the pipeline that needs their changes.
func (f *cdcReader) warnOfUnusedTables(ctx context.Context) error {
	var unused []int64
	for oid := range f.publication.members {
		if !f.reads(oid) {
			unused = append(unused, int64(oid))
		}
	}
	names, err := queryStrings(ctx, f.conn, "SELECT unnest($1::oid[])::regclass::text ORDER BY 1", unused)
	if len(names) > 0 {
		fmt.Fprintf(os.Stderr, "warning: the server sends changes that no source reads; to stop that, run: ALTER PUBLICATION %s DROP TABLE %s\n", f.pos.Slot, strings.Join(names, ", "))
	}
	return err
}
