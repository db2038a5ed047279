package delta

import (
	"cmp"
	"strings"
	"testing"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/tools/connectortest/typetable"
)

func TestTypeTable(t *testing.T) {
	read := map[string]types.Type{}
	for name := range strings.FieldsSeq("boolean byte short integer long float double string binary date timestamp timestamp_ntz void") {
		read[name] = typetable.OfTableField(t, cmp.Or(typeNames[name], name))
	}
	typetable.Check(t, "Delta Lake", read, nil)
}
