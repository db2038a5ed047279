package mysql

import (
	"testing"

	"github.com/runink/runink/tools/connectortest/typetable"
)

func TestTypeTable(t *testing.T) {
	typetable.Check(t, "MySQL", scalarTypes, nil)
}
