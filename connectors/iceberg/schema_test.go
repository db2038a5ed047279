package iceberg

import (
	"testing"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/tools/connectortest/typetable"
)

func TestTypeTable(t *testing.T) {
	read := map[string]types.Type{}
	for name := range scalarTypes {
		read[name] = typetable.OfTableField(t, name)
	}
	typetable.Check(t, "Iceberg", read, nil)
}
