package mysql

import (
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

func testParams(t *testing.T, s *testDB) {
	connectortest.InstallConnector(t, "mysql")
	writeOptionFile(t, "[client]\nuser="+s.server.User+"\npassword="+s.server.Password+"\n")
	connectortest.CheckQueryParams(t, "mysql://"+s.server.Address+"/shop", "lower(hex(${text}))")
}
