package trust_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestParseSecret(t *testing.T) {
	certificate, key := servers.Certificate(t, t.TempDir(), "127.0.0.1")
	_, otherKey := servers.Certificate(t, t.TempDir(), "127.0.0.1")
	ca := connectortest.Secret(t, "", "ca", certificate)
	for name, tt := range map[string]struct {
		secret, credentials  string
		hasCA, hasClientCert bool
		fails                string
	}{
		"none":                         {},
		"a password":                   {secret: " me:{planted\n", credentials: "me:{planted"},
		"connector-specific JSON":      {secret: `{"kafka": "me:planted"}`, credentials: `{"kafka": "me:planted"}`},
		"CA":                           {secret: ca, hasCA: true},
		"CA among other members":       {secret: `{"kafka":"me:planted",` + ca[1:], credentials: `{"kafka":"me:planted"}`, hasCA: true},
		"client certificate":           {secret: connectortest.Secret(t, "me:planted", "certificate", certificate, "key", key), credentials: "me:planted", hasClientCert: true},
		"no key":                       {secret: connectortest.Secret(t, "me:planted", "certificate", certificate), fails: "not a valid key pair"},
		"wrong key":                    {secret: connectortest.Secret(t, "", "certificate", certificate, "key", otherKey), fails: "not a valid key pair"},
		"file name instead of content": {secret: `{"ca": "/planted.pem"}`, fails: "does not contain a PEM certificate"},
		"unescaped newlines":           {secret: strings.ReplaceAll(ca, `\n`, "\n"), fails: "not valid JSON"},
		"a misspelled member":          {secret: `{"credentials": "me:planted", "cert": "x"}`, fails: "unknown members"},
		"null CA":                      {secret: `{"ca": null}`, fails: "non-empty string"},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := trust.ParseSecret(tt.secret)
			if tt.fails != "" {
				if e, ok := errors.AsType[*connector.Error](err); !ok || !e.Permanent || !strings.Contains(e.Error(), tt.fails) || strings.Contains(e.Error()+e.Hint, "planted") {
					t.Errorf("ParseSecret() error = %v, want a permanent error containing %q and no secret", err, tt.fails)
				}
			} else if err != nil || s.Credentials != tt.credentials || (s.TLS.RootCAs != nil) != tt.hasCA || (len(s.TLS.Certificates) == 1) != tt.hasClientCert {
				t.Errorf("ParseSecret() = %+v, %v; want credentials %q, CA: %t, client certificate: %t", s, err, tt.credentials, tt.hasCA, tt.hasClientCert)
			}
		})
	}
}

func TestNeedsTLS(t *testing.T) {
	for want, addresses := range map[bool]string{
		false: "localhost LocalHost:5432 127.0.0.1 127.8.9.1:80 ::1 [::1]:80 ::ffff:127.0.0.1",
		true:  "db db:5432 10.0.0.1 [fe80::1]:80 0.0.0.0 localhost.example.org 127.0.0.1.example.org:80",
	} {
		for address := range strings.FieldsSeq(addresses) {
			if got := trust.NeedsTLS(address); got != want {
				t.Errorf("NeedsTLS(%q) = %t", address, got)
			}
		}
	}
}
