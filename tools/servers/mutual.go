package servers

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
)

// MutualTLS is a web server whose clients have to show its own certificate, which nobody else knows.
type MutualTLS struct {
	URL              string
	Certificate, Key string // files
}

// StartMutualTLS starts one that ends with the test.
func StartMutualTLS(t Owner, h http.Handler) *MutualTLS {
	t.Helper()
	m := &MutualTLS{}
	m.Certificate, m.Key = Certificate(t, t.TempDir(), "127.0.0.1")
	pair, err := tls.LoadX509KeyPair(m.Certificate, m.Key)
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(h)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	s.TLS.ClientCAs.AddCert(pair.Leaf)
	s.Config.ErrorLog = log.New(io.Discard, "", 0) // it tells of every handshake that fails
	s.StartTLS()
	t.Cleanup(s.Close)
	m.URL = s.URL
	return m
}
