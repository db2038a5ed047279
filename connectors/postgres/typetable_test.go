package postgres

import (
	"testing"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/tools/connectortest/typetable"
)

func TestTypeTable(t *testing.T) {
	read := map[string]types.Type{}
	for _, entry := range scalarTypes {
		read[entry.name] = entry.logical
	}
	typetable.Check(t, "PostgreSQL", read, sqlType)
}
