package iceberg

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/apache/iceberg-go"
	icetable "github.com/apache/iceberg-go/table"
	"github.com/google/uuid"

	"github.com/runink/runink/sdk/connector"
)

// definition describes a new table.
type definition struct {
	formatVersion int
	schema        *schema
	lastColumnID  int
	spec          iceberg.PartitionSpec
	properties    map[string]string
}

// metadata returns the first metadata file of a table. icetable.NewMetadata would renumber the fields, to which the
// properties refer.
func (d *definition) metadata(location string) ([]byte, error) {
	columns, err := d.schema.library()
	if err != nil {
		return nil, err
	}
	builder, err := icetable.NewMetadataBuilder(d.formatVersion)
	if err != nil {
		return nil, err
	}
	for _, u := range []icetable.Update{
		icetable.NewAssignUUIDUpdate(uuid.New()), icetable.NewSetLocationUpdate(location), icetable.NewSetPropertiesUpdate(d.properties),
		icetable.NewAddSchemaUpdate(columns), icetable.NewSetCurrentSchemaUpdate(lastAdded),
		icetable.NewAddPartitionSpecUpdate(&d.spec, true), icetable.NewSetDefaultSpecUpdate(lastAdded),
		icetable.NewAddSortOrderUpdate(&icetable.UnsortedSortOrder), icetable.NewSetDefaultSortOrderUpdate(lastAdded),
	} {
		if err := u.Apply(builder); err != nil {
			return nil, errRejected(err)
		}
	}
	built, err := builder.Build()
	if err != nil {
		return nil, errRejected(err)
	}
	return json.Marshal(built)
}

// lastAdded stands for the ID of the schema, spec or order that the same commit adds.
const lastAdded = -1

func errRejected(err error) error {
	return connector.Invalid("check the table with the tool that wrote it, and the clocks of its writers", "cannot change the table's metadata: %w", err)
}

// update is an atomic change of a table's metadata. All fields are optional.
type update struct {
	schema       *schema
	lastColumnID int
	snapshot     *snapshot // the new head of the main branch
	properties   map[string]string
	expired      []int64
	expiredRefs  []string
	// written lists the files that are useless unless this very update is committed.
	written []string
	// obsolete lists the data files of earlier attempts that this update does not use.
	obsolete []string
}

// requirements returns what must not have changed since base.
func (u *update) requirements(base *table) ([]icetable.Requirement, error) {
	id, err := uuid.Parse(base.UUID)
	if err != nil {
		return nil, corrupt("the table's UUID: %w", err)
	}
	required := []icetable.Requirement{
		icetable.AssertTableUUID(id), icetable.AssertCurrentSchemaID(base.CurrentSchemaID), icetable.AssertRefSnapshotID(mainBranch, base.CurrentSnapshotID),
	}
	if u.schema != nil {
		required = append(required, icetable.AssertLastAssignedFieldID(base.LastColumnID))
	}
	for name, ref := range base.Refs {
		if name != mainBranch && len(u.expired)+len(u.expiredRefs) > 0 { // What expires depends on every reference.
			required = append(required, icetable.AssertRefSnapshotID(name, &ref.Snapshot))
		}
	}
	return required, nil
}

// actions converts the update for the library.
func (u *update) actions(base *table) (actions []icetable.Update, err error) {
	if u.schema != nil {
		columns, err := u.schema.library()
		if err != nil {
			return nil, errRejected(err)
		}
		actions = append(actions, exactSchema{icetable.NewAddSchemaUpdate(columns), u}, icetable.NewSetCurrentSchemaUpdate(lastAdded))
	}
	if u.snapshot != nil {
		head := base.Refs[mainBranch]
		head.Snapshot, head.Type = u.snapshot.ID, string(icetable.BranchRef)
		actions = append(actions, icetable.NewAddSnapshotUpdate(u.snapshot.library()), head.set(mainBranch))
	}
	if len(u.properties) > 0 {
		actions = append(actions, icetable.NewSetPropertiesUpdate(u.properties))
	}
	for _, name := range u.expiredRefs {
		actions = append(actions, icetable.NewRemoveSnapshotRefUpdate(name))
	}
	for _, id := range u.expired { // older catalogs accept only one snapshot for each action
		actions = append(actions, icetable.NewRemoveSnapshotsUpdate([]int64{id}, false))
	}
	return actions, nil
}

// exactSchema adds a schema without the library's rounding of default values.
type exactSchema struct {
	icetable.Update
	of *update
}

// MarshalJSON implements json.Marshaler.
func (s exactSchema) MarshalJSON() ([]byte, error) {
	return json.Marshal(object{"action": s.Action(), "schema": s.of.schema, "last-column-id": s.of.lastColumnID})
}

// apply returns the next metadata file of a table that has no catalog.
func (u *update) apply(base *table) ([]byte, error) {
	stored, err := base.library()
	if err != nil {
		return nil, err
	}
	actions, err := u.actions(base)
	if err != nil {
		return nil, err
	}
	next, err := icetable.UpdateTableMetadata(stored, actions, base.file)
	if err != nil {
		return nil, errRejected(err)
	}
	text, err := json.Marshal(next)
	if err != nil || base.FormatVersion < 3 {
		return text, err
	}
	// The library has rounded the default values of long columns.
	var members map[string]json.RawMessage
	if err := json.Unmarshal(text, &members); err != nil {
		return nil, err
	}
	schemas := slices.Clone(base.Schemas)
	if u.schema != nil {
		schemas = append(schemas, *u.schema)
	}
	if members["schemas"], err = json.Marshal(schemas); err != nil {
		return nil, err
	}
	return json.Marshal(members)
}

func (t *table) library() (icetable.Metadata, error) {
	parsed, err := icetable.ParseMetadataBytes(t.text)
	if err != nil {
		return nil, corrupt("%w", err)
	}
	return parsed, nil
}

func (s *snapshot) library() *icetable.Snapshot {
	summary := &icetable.Summary{Operation: icetable.Operation(s.Summary["operation"]), Properties: maps.Clone(s.Summary)}
	delete(summary.Properties, "operation")
	return &icetable.Snapshot{
		SnapshotID: s.ID, ParentSnapshotID: s.Parent, SequenceNumber: s.SequenceNumber, TimestampMs: s.Time,
		ManifestList: s.ManifestList, Summary: summary, SchemaID: s.SchemaID, FirstRowID: s.FirstRowID, AddedRows: s.AddedRows,
	}
}

func (r reference) set(name string) icetable.Update {
	return icetable.NewSetSnapshotRefUpdate(name, r.Snapshot, icetable.RefType(r.Type), r.MaxAge, r.MaxSnapshotAge, r.MinSnapshots)
}
