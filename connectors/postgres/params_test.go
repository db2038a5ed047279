package postgres

import (
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

func testParams(t *testing.T, s *schema) {
	s.install(t)
	connectortest.CheckQueryParams(t, "postgres://"+s.server.Address+"/postgres", "encode(convert_to(${text}, 'UTF8'), 'hex')")
}
