//go:build cluster

package processes

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/runink/runink/tools/servers"
)

// tokenGuard is a second system that trusts the cluster by its outside address, and knows nothing else of it.
type tokenGuard struct {
	issuer, certificate, key string
	client                   *http.Client
}

// localToken is what a person at a laptop shows to the guard instead.
const localToken = "personal-token"

func newTokenGuard(t *testing.T, node string) *tokenGuard {
	g := &tokenGuard{issuer: "https://runink.test"}
	g.certificate, g.key = servers.Certificate(t, t.TempDir(), "runink.test")
	text, err := os.ReadFile(g.certificate)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	g.client = &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, network, net.JoinHostPort(node, "7460"))
		},
	}}
	return g
}

// admit returns nil if a request comes from the step with that subject, or has the local token.
func (g *tokenGuard) admit(ctx context.Context, r *http.Request, subject string) error {
	token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	if token == localToken {
		return nil
	}
	ctx = oidc.ClientContext(ctx, g.client)
	provider, err := oidc.NewProvider(ctx, g.issuer)
	if err != nil {
		return err
	}
	id, err := provider.Verifier(&oidc.Config{ClientID: r.Host}).Verify(ctx, token)
	if err == nil && id.Subject != subject {
		err = fmt.Errorf("the subject is %s", id.Subject)
	}
	return err
}
