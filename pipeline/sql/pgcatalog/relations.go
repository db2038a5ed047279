package pgcatalog

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
)

// relation is a system relation.
type relation struct {
	name string
	// columns has NAME:TYPE for each column, with a letter of columnType, and [] for a list. =VALUE adds the value that a row
	// has unless it states another. The default is null.
	columns string
	// rows is nil for what a herd never has, such as indexes.
	rows func(*Catalog) []row
}

// row holds values that are an int64, a string, a bool or a float64.
type row map[string]types.Value

func columnType(letter string) types.Type {
	if element, isList := strings.CutSuffix(letter, "[]"); isList {
		return types.List(columnType(element))
	}
	switch letter {
	case "o": // an object identifier, or any integer in a list
		return types.Int64
	case "i":
		return types.Int(32)
	case "s":
		return types.Int(16)
	case "b":
		return types.Boolean
	case "f":
		return types.Float32
	}
	return types.Text
}

func findRelation(name string) *relation {
	all := relations()
	if i := slices.IndexFunc(all, func(r relation) bool { return r.name == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

func (r *relation) members() (members []types.Member) {
	for column := range strings.FieldsSeq(r.columns) {
		column, _, _ = strings.Cut(column, "=")
		name, letter, _ := strings.Cut(column, ":")
		members = append(members, types.Member{Name: name, Type: columnType(letter)})
	}
	return members
}

// Columns returns the columns of a system relation, whose name comes from Candidates.
func Columns(name string) []types.Member { return findRelation(name).members() }

// EstimatedRows makes pg_attribute the streamed side of its joins, which then keep the order of a table's columns. ADBC relies
// on that order without asking for it.
func EstimatedRows(name string) int64 {
	if name == "pg_catalog.pg_attribute" {
		return 1_000_000
	}
	return 100
}

// Rows returns the rows of a system relation.
func (c *Catalog) Rows(name string) (rows [][]types.Value, _ error) {
	r := findRelation(name)
	if r.rows == nil {
		return nil, nil
	}
	if err := c.load(); err != nil {
		return nil, err
	}
	members := r.members()
	defaults := make([]types.Value, len(members))
	for i, column := range strings.Fields(r.columns) {
		if _, text, found := strings.Cut(column, "="); found {
			var err error
			if defaults[i], err = members[i].Type.Parse(text); err != nil {
				return nil, err
			}
		}
	}
	for _, stated := range r.rows(c) {
		values := slices.Clone(defaults)
		for i, m := range members {
			if v, ok := stated[m.Name]; ok {
				values[i] = v
			}
		}
		rows = append(rows, values)
	}
	return rows, nil
}

// relations follows the chapters "System Catalogs" and "The Information Schema" of PostgreSQL 15's manual. It omits
// columns that describe only the storage.
func relations() []relation {
	return []relation{
		{"pg_catalog.pg_am", "oid:o=2 amname:t=heap amtype:t=t", oneRow},
		{"pg_catalog.pg_attrdef", "oid:o adrelid:o adnum:s adbin:t", nil},
		{"pg_catalog.pg_attribute", `attrelid:o attname:t atttypid:o attstattarget:i=-1 attlen:s attnum:s attndims:i=0 atttypmod:i attstorage:t
			attcompression:t= attnotnull:b=false atthasdef:b=false atthasmissing:b=false attidentity:t= attgenerated:t= attisdropped:b=false
			attislocal:b=true attinhcount:i=0 attcollation:o attacl:t[] attoptions:t[] attfdwoptions:t[]`, (*Catalog).attributeRows},
		{"pg_catalog.pg_auth_members", "roleid:o member:o grantor:o admin_option:b", nil},
		{"pg_catalog.pg_class", `oid:o relname:t relnamespace:o reltype:o=0 reloftype:o=0 relowner:o=10 relam:o=2 relfilenode:o=0 reltablespace:o=0
			relpages:i reltuples:f relallvisible:i=0 reltoastrelid:o=0 relhasindex:b=false relisshared:b=false relpersistence:t=p relkind:t relnatts:s
			relchecks:s=0 relhasrules:b=false relhastriggers:b=false relhassubclass:b=false relrowsecurity:b=false relforcerowsecurity:b=false
			relispopulated:b=true relreplident:t=d relispartition:b=false relacl:t[] reloptions:t[] relpartbound:t`, (*Catalog).classRows},
		{"pg_catalog.pg_collation", `oid:o=100 collname:t=default collnamespace:o=11 collowner:o=10 collprovider:t=d collisdeterministic:b=true
			collencoding:i=-1 collcollate:t collctype:t`, oneRow},
		{"pg_catalog.pg_constraint", `oid:o conname:t connamespace:o contype:t condeferrable:b condeferred:b convalidated:b conrelid:o contypid:o
			conindid:o conparentid:o confrelid:o confupdtype:t confdeltype:t confmatchtype:t conislocal:b coninhcount:i connoinherit:b conkey:o[]
			confkey:o[] conbin:t`, nil},
		{"pg_catalog.pg_database", `oid:o datname:t datdba:o=10 encoding:i=6 datlocprovider:t=c datistemplate:b=false datallowconn:b=true
			datconnlimit:i=-1 dattablespace:o=1663 datcollate:t=C datctype:t=C daticulocale:t datacl:t[]`, (*Catalog).databaseRows},
		{"pg_catalog.pg_depend", "classid:o objid:o objsubid:i refclassid:o refobjid:o refobjsubid:i deptype:t", nil},
		{"pg_catalog.pg_description", "objoid:o classoid:o objsubid:i description:t", nil},
		{"pg_catalog.pg_enum", "oid:o enumtypid:o enumsortorder:f enumlabel:t", nil},
		{"pg_catalog.pg_extension", "oid:o extname:t extowner:o extnamespace:o extrelocatable:b extversion:t", nil},
		{"pg_catalog.pg_foreign_table", "ftrelid:o ftserver:o ftoptions:t[]", nil},
		{"pg_catalog.pg_index", `indexrelid:o indrelid:o indnatts:s indnkeyatts:s indisunique:b indnullsnotdistinct:b indisprimary:b
			indisexclusion:b indimmediate:b indisclustered:b indisvalid:b indisready:b indislive:b indisreplident:b indkey:o[] indcollation:o[]
			indclass:o[] indoption:o[] indexprs:t indpred:t`, nil},
		{"pg_catalog.pg_indexes", "schemaname:t tablename:t indexname:t tablespace:t indexdef:t", nil},
		{"pg_catalog.pg_inherits", "inhrelid:o inhparent:o inhseqno:i inhdetachpending:b", nil},
		{"pg_catalog.pg_matviews", "schemaname:t matviewname:t matviewowner:t tablespace:t hasindexes:b ispopulated:b definition:t", nil},
		{"pg_catalog.pg_namespace", "oid:o nspname:t nspowner:o=10 nspacl:t[]", (*Catalog).namespaceRows},
		{"pg_catalog.pg_opclass", "oid:o opcmethod:o opcname:t opcnamespace:o opcowner:o opcfamily:o opcintype:o opcdefault:b opckeytype:o", nil},
		{"pg_catalog.pg_policy", "oid:o polname:t polrelid:o polcmd:t polpermissive:b polroles:o[] polqual:t polwithcheck:t", nil},
		{"pg_catalog.pg_proc", `oid:o proname:t pronamespace:o proowner:o prolang:o prokind:t prosecdef:b proisstrict:b proretset:b provolatile:t
			pronargs:s prorettype:o proargtypes:o[] proallargtypes:o[] proargmodes:t[] proargnames:t[] prosrc:t proacl:t[]`, nil},
		{"pg_catalog.pg_publication", "oid:o pubname:t pubowner:o puballtables:b pubinsert:b pubupdate:b pubdelete:b pubtruncate:b pubviaroot:b", nil},
		{"pg_catalog.pg_publication_namespace", "oid:o pnpubid:o pnnspid:o", nil},
		{"pg_catalog.pg_publication_rel", "oid:o prpubid:o prrelid:o prqual:t prattrs:o[]", nil},
		{"pg_catalog.pg_range", "rngtypid:o rngsubtype:o rngmultitypid:o", nil},
		{"pg_catalog.pg_roles", `rolname:t rolsuper:b=false rolinherit:b=true rolcreaterole:b=false rolcreatedb:b=false rolcanlogin:b=true
			rolreplication:b=false rolconnlimit:i=-1 rolvaliduntil:t rolbypassrls:b=false rolconfig:t[] oid:o`, (*Catalog).roleRows},
		{"pg_catalog.pg_sequence", "seqrelid:o seqtypid:o seqstart:o seqincrement:o seqmax:o seqmin:o seqcache:o seqcycle:b", nil},
		{"pg_catalog.pg_settings", "name:t setting:t", (*Catalog).settingRows},
		{"pg_catalog.pg_statistic_ext", "oid:o stxrelid:o stxname:t stxnamespace:o stxowner:o stxstattarget:i stxkeys:o[] stxkind:t[]", nil},
		{"pg_catalog.pg_tables", `schemaname:t tablename:t tableowner:t tablespace:t hasindexes:b=false hasrules:b=false hastriggers:b=false
			rowsecurity:b=false`, (*Catalog).baseTableRows},
		{"pg_catalog.pg_tablespace", "oid:o=1663 spcname:t=pg_default spcowner:o=10 spcacl:t[] spcoptions:t[]", oneRow},
		{"pg_catalog.pg_trigger", "oid:o tgrelid:o tgname:t tgfoid:o tgtype:s tgenabled:t tgisinternal:b tgconstraint:o", nil},
		{"pg_catalog.pg_type", `oid:o typname:t typnamespace:o=11 typowner:o=10 typlen:s typtype:t=b typcategory:t typisdefined:b=true typdelim:t=,
			typrelid:o=0 typelem:o typarray:o typinput:o typoutput:o typreceive:o typsend:o typstorage:t typnotnull:b=false typbasetype:o=0
			typtypmod:i=-1 typndims:i=0 typcollation:o typdefault:t typacl:t[]`, typeRows},
		{"pg_catalog.pg_views", "schemaname:t viewname:t viewowner:t definition:t", (*Catalog).viewRows},
		{namesRelation, "oid:o name:t is_visible:b=false bytes:o", (*Catalog).nameRows},

		{"information_schema.columns", `table_catalog:t table_schema:t table_name:t column_name:t ordinal_position:i column_default:t
			is_nullable:t=YES data_type:t character_maximum_length:i character_octet_length:i numeric_precision:i numeric_precision_radix:i
			numeric_scale:i datetime_precision:i interval_type:t character_set_name:t collation_name:t domain_name:t udt_catalog:t
			udt_schema:t=pg_catalog udt_name:t is_identity:t=NO identity_generation:t is_generated:t=NEVER generation_expression:t
			is_updatable:t=NO`, (*Catalog).columnRows},
		{"information_schema.constraint_column_usage", `table_catalog:t table_schema:t table_name:t column_name:t constraint_catalog:t
			constraint_schema:t constraint_name:t`, nil},
		{"information_schema.key_column_usage", `constraint_catalog:t constraint_schema:t constraint_name:t table_catalog:t table_schema:t
			table_name:t column_name:t ordinal_position:i position_in_unique_constraint:i`, nil},
		{"information_schema.referential_constraints", `constraint_catalog:t constraint_schema:t constraint_name:t unique_constraint_catalog:t
			unique_constraint_schema:t unique_constraint_name:t match_option:t update_rule:t delete_rule:t`, nil},
		{"information_schema.routines", "specific_name:t routine_catalog:t routine_schema:t routine_name:t routine_type:t data_type:t", nil},
		{"information_schema.schemata", "catalog_name:t schema_name:t schema_owner:t", (*Catalog).namespaceRows},
		{"information_schema.table_constraints", `constraint_catalog:t constraint_schema:t constraint_name:t table_catalog:t table_schema:t
			table_name:t constraint_type:t is_deferrable:t initially_deferred:t`, nil},
		{"information_schema.tables", "table_catalog:t table_schema:t table_name:t table_type:t is_insertable_into:t=NO is_typed:t=NO", (*Catalog).tableRows},
		{"information_schema.views", "table_catalog:t table_schema:t table_name:t view_definition:t is_updatable:t=NO", (*Catalog).viewRows},
	}
}
