package mysql

import (
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestPasswordNeedsATrustedCertificate(t *testing.T) {
	db := servers.StartMySQL(t)
	e := connector.Endpoint{URI: "mysql://" + connectortest.RemoteHost + "/mysql", Options: options("query=SELECT 1"), Auth: db.User + ":" + db.Password}
	connectortest.RefusesUnprotected(t, database{}, e, db.Address, "sslmode=required", "")
}
