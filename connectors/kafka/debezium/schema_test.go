package debezium

import (
	"maps"
	"testing"

	"github.com/runink/runink/tools/connectortest/typetable"
)

func TestTypeTable(t *testing.T) {
	read := maps.Clone(scalarTypes)
	for name, encoding := range encodings {
		read[name] = encoding.logical
	}
	delete(read, "Decimal")
	typetable.Check(t, "Debezium", read, nil)
}
