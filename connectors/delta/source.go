package delta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"strconv"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// source implements the connector.
type source struct {
	endpoint connector.Endpoint // of table
	table    *table
	listed   *connector.TableSchema
}

var _ connector.Tabular = (*source)(nil)

// table is the directory of a table.
type table struct {
	store *lake.Store
	root  string
}

func (s *source) open(e connector.Endpoint) (*table, error) {
	if s.table == nil || s.endpoint.URI != e.URI || s.endpoint.Auth != e.Auth || !maps.Equal(s.endpoint.Options, e.Options) {
		root, err := lake.Root(e)
		if err != nil {
			return nil, err
		}
		s.endpoint, s.table = e, &table{lake.NewStore(e.Options, e.Auth), root}
	}
	return s.table, nil
}

// Plan implements connector.Connector.
func (*source) Plan(e connector.Endpoint) (connector.Facts, error) {
	for name := range e.Options {
		if name != optionVersion && name != optionAsOf && name != optionZone && !lake.IsOption(name) {
			return connector.Facts{}, connector.InvalidField(name, "the supported options are version, as_of, partition_zone, "+lake.OptionNames, "delta:// has no option %s", name)
		}
	}
	if _, err := parseTarget(e.Options); err != nil {
		return connector.Facts{}, err
	}
	if _, err := parseZone(e.Options); err != nil {
		return connector.Facts{}, err
	}
	return lake.Plan(context.Background(), e)
}

// Splits implements connector.Source. Each data file is a split, and its Version is the table's version.
func (s *source) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	t, err := s.open(e)
	if err != nil {
		return nil, err
	}
	version, err := t.selectVersion(ctx, e.Options)
	if err != nil {
		return nil, err
	}
	snap, err := t.replay(ctx, version)
	if err != nil {
		return nil, err
	}
	sc, err := parseSchema(snap.metadata, snap.protocol)
	if err != nil {
		return nil, err
	}
	zone, err := parseZone(e.Options)
	if err != nil {
		return nil, err
	}
	sc.Snapshot = strconv.FormatInt(snap.version, 10)
	splits, listingBytes := make([]connector.Split, len(snap.files)), 0
	for i, add := range snap.files {
		file, err := sc.describe(add, zone)
		if err != nil {
			return nil, err
		}
		splits[i], snap.files[i] = lake.Split(add.Path, add.Size, file), nil
		splits[i].Version = sc.Snapshot
		listingBytes += wire.ListedSize(add.Path, file.Deletes) + 32*(1+len(file.Constants))
	}
	if listingBytes > wire.MaxListing*3/4 { // The rest is for bounds.
		return nil, connector.Invalid("merge small files with OPTIMIZE", "the table's %d files are too many to list", len(splits))
	}
	s.listed = &sc.TableSchema
	return splits, nil
}

// Table implements connector.Tabular.
func (s *source) Table(context.Context, connector.Endpoint) (*connector.TableSchema, error) {
	return s.listed, nil
}

// Read implements connector.Source.
func (s *source) Read(ctx context.Context, e connector.Endpoint, split connector.Split, w io.Writer) error {
	return s.ReadRange(ctx, e, split, 0, -1, w)
}

// ReadRange implements connector.Ranges.
func (s *source) ReadRange(ctx context.Context, e connector.Endpoint, split connector.Split, offset, length int64, w io.Writer) error {
	t, err := s.open(e)
	if err != nil {
		return err
	}
	return explainMissing(t.store.CopyRange(ctx, split.Name, split.Size, offset, length, w), split)
}

// Deleted implements connector.Tabular.
func (s *source) Deleted(ctx context.Context, e connector.Endpoint, split connector.Split) (connector.Positions, error) {
	t, err := s.open(e)
	if err != nil {
		return nil, err
	}
	var v deletionVector
	if err := json.Unmarshal([]byte(split.File.Deletes), &v); err != nil {
		return nil, err
	}
	deleted, err := t.readVector(ctx, &v)
	return deleted, explainMissing(err, split)
}

func explainMissing(err error, split connector.Split) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return connector.Invalid("read a later version, or raise the table's delta.deletedFileRetentionDuration",
		"version %s of the table needs a file that has been deleted, probably by VACUUM: %w", split.Version, err)
}

var errCorruptTable = errors.New("the table is corrupt")

func errCorrupt(format string, args ...any) error {
	return connector.Invalid("restore the table's files, or read an earlier version with version=", "%w: %w", errCorruptTable, fmt.Errorf(format, args...))
}
