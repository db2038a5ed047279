package postgres

import (
	"io"
	"net"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// askForPasswords serves as a PostgreSQL server without TLS, whose error shows the password that it has received.
func askForPasswords(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		backend := pgproto3.NewBackend(conn, conn)
		if m, _ := backend.ReceiveStartupMessage(); m != nil {
			if _, wantsTLS := m.(*pgproto3.SSLRequest); wantsTLS {
				io.WriteString(conn, "N")
			} else {
				backend.Send(&pgproto3.AuthenticationCleartextPassword{})
				backend.Flush()
			}
		}
		if m, _ := backend.Receive(); m != nil {
			backend.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "28P01", Message: "received " + m.(*pgproto3.PasswordMessage).Password})
			backend.Flush()
		}
		conn.Close()
	}
}

func TestPasswordNeedsTLS(t *testing.T) {
	isolateEnv(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go askForPasswords(l)
	e := connector.Endpoint{URI: "postgres://" + connectortest.RemoteHost + "/shop", Options: options("table=t"), Auth: "me:hunter2"}
	connectortest.RefusesUnprotected(t, &database{}, e, l.Addr().String(), "sslmode=disable", "received hunter2")
}

func TestPasswordNeedsATrustedCertificate(t *testing.T) {
	db := servers.StartPostgres(t)
	isolateEnv(t)
	e := connector.Endpoint{URI: "postgres://" + connectortest.RemoteHost + "/postgres", Options: options("query=SELECT 1"), Auth: db.User + ":" + db.Password}
	connectortest.RefusesUnprotected(t, &database{}, e, db.Address, "sslmode=require", "")
}
