package iceberg

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/iceberg-go"

	"github.com/runink/runink/sdk/connector"
)

const rereadHint = "run the pipeline once with --reread, to read the whole table again"

// Resume implements connector.Resumer. A position is the ID of the last snapshot that was listed and the table's UUID.
func (s *tables) Resume(ctx context.Context, e connector.Endpoint, position string) ([]connector.Split, string, error) {
	c, err := s.open(e)
	if err != nil {
		return nil, "", err
	}
	t, err := c.load(ctx)
	if err != nil {
		return nil, "", err
	}
	head, fields, err := c.choose(t)
	if err != nil {
		return nil, "", err
	}
	if c.operation != "" { // Stream sends the rows.
		c.listed, err = t.describeChanges(fields, c.operation)
		return nil, "", err
	}
	l := &lister{table: t, fields: fields}
	if position == "" {
		err = t.eachFileOf(ctx, head, func(f *liveFile) error { return l.add(ctx, head, f) })
	} else {
		err = l.addSince(ctx, position, head, c.ignoresDeletes)
	}
	if err != nil {
		return nil, "", err
	}
	c.listed = &connector.TableSchema{Fields: t.describe(fields), ByID: true}
	if head != nil {
		c.listed.Snapshot = strconv.FormatInt(head.ID, 10)
		position = c.listed.Snapshot + " " + t.UUID
		if t.unsignedIDs {
			c.listed.Snapshot = strconv.FormatUint(uint64(head.ID), 10)
		}
	}
	return l.splits, position, nil
}

// addSince adds the files that were appended after a position.
func (l *lister) addSince(ctx context.Context, position string, head *snapshot, ignoresDeletes bool) error {
	if l.table.unsignedIDs {
		return errUnsignedIDs()
	}
	snapshots, err := l.table.snapshotsSince(position, head)
	if err != nil {
		return err
	}
	for _, s := range slices.Backward(snapshots) {
		switch operation := s.Summary["operation"]; {
		case operation == "replace": // the same rows in other files
		case operation == "append" || ignoresDeletes && (operation == "overwrite" || operation == "delete"):
			if err := l.table.eachNewFile(ctx, s, func(f *liveFile) error { return l.add(ctx, s, f) }); err != nil {
				return err
			}
		default:
			return connector.Invalid(rereadHint+"; add operation=op to read changes, or ignore_deletes=true to read only the files that such snapshots add",
				"snapshot %d has the operation %s, which may delete or change rows that were already read", s.ID, cmp.Or(operation, "unknown"))
		}
	}
	return nil
}

// snapshotsSince returns the snapshots after a position, from head backwards.
func (t *table) snapshotsSince(position string, head *snapshot) (snapshots []*snapshot, err error) {
	text, tableUUID, _ := strings.Cut(position, " ")
	last, err := strconv.ParseInt(text, 10, 64)
	if err != nil || tableUUID != "" && tableUUID != t.UUID {
		return nil, connector.Invalid(rereadHint, "the table was replaced by another table of the same name")
	}
	for s := range t.ancestry(head) {
		if s.ID == last {
			return snapshots, nil
		}
		snapshots = append(snapshots, s)
		if s.Parent != nil && *s.Parent == last { // the position's own snapshot is not needed
			return snapshots, nil
		}
	}
	if t.byID[last] == nil {
		return nil, connector.Invalid(rereadHint+", and keep snapshots for longer", "the table was read up to snapshot %d, which has expired, so the later changes are unknown", last)
	}
	return nil, connector.Invalid(rereadHint, "the table was read up to snapshot %d, but was rolled back since, or later snapshots have expired", last)
}

// eachNewFile visits the data files that a snapshot adds.
func (t *table) eachNewFile(ctx context.Context, s *snapshot, visit func(*liveFile) error) error {
	manifests, err := t.manifests(ctx, s)
	if err != nil {
		return err
	}
	manifests = slices.DeleteFunc(manifests, func(m iceberg.ManifestFile) bool { return m.SnapshotID() != s.ID && m.SnapshotID() != -1 })
	return t.eachDataFile(ctx, manifests, func(f *liveFile) error {
		if f.entry.Status() != iceberg.EntryStatusADDED || f.entry.SnapshotID() != s.ID {
			return nil
		}
		return visit(f)
	})
}
