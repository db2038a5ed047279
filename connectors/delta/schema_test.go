package delta

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/connectortest/typetable"
)

func TestTypeTable(t *testing.T) {
	read := map[string]types.Type{}
	for name := range strings.FieldsSeq("boolean byte short integer long float double string binary date timestamp timestamp_ntz void") {
		read[name] = typetable.OfTableField(t, cmp.Or(typeNames[name], name))
	}
	typetable.Check(t, "Delta Lake", read, nil)
}

func TestTypeChanges(t *testing.T) {
	for change, supported := range map[string]bool{
		"byte long": true, "integer double": true, "date timestamp_ntz": true, "decimal(5,2) decimal(7,3)": true, "long decimal(22,2)": true, "char(3) string": true,
		"long double": false, "long integer": false, "date timestamp": false, "decimal(5,2) decimal(5,3)": false, "integer decimal(9,0)": false, "integer string": false,
	} {
		from, to, _ := strings.Cut(change, " ")
		m := &metadata{SchemaString: fmt.Sprintf(`{"type":"struct","fields":[{"name":"s","type":{"type":"struct","fields":[
			{"name":"x","type":%q,"metadata":{"delta.typeChanges":[{"fromType":%q,"toType":%[1]q}]}}]}}]}`, to, from)}
		m.Format.Provider = "parquet"
		if _, err := parseSchema(m, &protocol{MinReaderVersion: 1}); supported {
			check(t, err)
		} else {
			wantError(t, err, fmt.Sprintf(`the type change of "x" from %s to %s`, from, to))
		}
	}
}

// Only newer writers mark the group as a variant.
func TestVariantColumn(t *testing.T) {
	connectortest.InstallConnector(t, "delta")
	bytesNode := parquet.Leaf(parquet.ByteArrayType)
	for _, node := range []parquet.Node{parquet.Variant(), parquet.Group{"metadata": bytesNode, "value": bytesNode}} {
		var content bytes.Buffer
		w := parquet.NewWriter(&content, parquet.NewSchema("t", parquet.Group{"v": node}))
		must(w.WriteRows([]parquet.Row{{parquet.ByteArrayValue([]byte{1, 0, 0}).Level(0, 0, 0), parquet.ByteArrayValue([]byte{0x0c, 42}).Level(0, 0, 1)}}))
		check(t, w.Close())
		f := newFixture(t)
		f.write("a.parquet", content.Bytes())
		f.commit(0, `{"protocol":{"minReaderVersion":3,"readerFeatures":["variantType"]}}`,
			fmt.Sprintf(`{"metaData":{"format":{"provider":"parquet"},"schemaString":%q}}`, `{"type":"struct","fields":[{"name":"v","type":"variant"}]}`),
			fmt.Sprintf(`{"add":{"path":"a.parquet","size":%d}}`, content.Len()))
		f.want("", `v "{""value"":""\\x0c2a"",""metadata"":""\\x010000""}"`, 1)
	}
}

func TestColumnMappingNeedsItsProtocol(t *testing.T) {
	var m metadata
	check(t, json.Unmarshal([]byte(`{"format":{"provider":"parquet"},"configuration":{"delta.columnMapping.mode":"name"}}`), &m))
	m.SchemaString = `{"type":"struct","fields":[{"name":"x","type":"long"}]}`
	for _, tt := range []struct {
		protocol
		isMapped bool
	}{
		{protocol{1, nil}, false},
		{protocol{2, nil}, true},
		{protocol{3, []string{"deletionVectors"}}, false},
		{protocol{3, []string{"columnMapping"}}, true},
	} {
		// Only a mapped table needs the physical name that the column lacks.
		if _, err := parseSchema(&m, &tt.protocol); (err != nil) != tt.isMapped {
			t.Errorf("%+v: got the error %v", tt, err)
		}
	}
}
