package protobuf

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest/typetable"
)

func TestTypeTable(t *testing.T) {
	read := maps.Clone(scalarTypes)
	for name, known := range textTypes {
		read[string(name)] = known.logical
	}
	typetable.Check(t, "Protobuf", read, nil)
}

func TestTypesOfDenseSchemasStaySmall(t *testing.T) {
	const messages = 20
	var fields, text strings.Builder
	for i := range messages {
		fmt.Fprintf(&fields, "M%d member%[1]d = %d; ", i, i+1)
	}
	for i := range messages {
		fmt.Fprintf(&text, "message M%d { %s}", i, &fields)
	}
	s, err := Compile(t.Context(), `syntax = "proto3"; `+text.String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(s.Columns([]byte{0})[0].Declared, "member"); n < messages || n > maxTypeMembers+messages {
		t.Errorf("the type has %d members", n)
	}
}
