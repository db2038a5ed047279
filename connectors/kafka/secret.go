package kafka

import (
	"crypto/tls"
	"encoding/json"
	"slices"
	"strings"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// credentials holds the contents of a secret. Kafka and Registry are each USER:PASSWORD or empty.
type credentials struct {
	Kafka    string `json:"kafka"`
	Registry string `json:"registry"`
	tls      *tls.Config
}

// parseCredentials parses a secret. A plain USER:PASSWORD secret is sent only to the brokers and never to the schema
// registry, because the registry may be run by another company.
func (p *parsedEndpoint) parseCredentials(auth string) (c credentials, err error) {
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return c, err
	}
	if secret.Certificates() && !p.tls && !slices.ContainsFunc(p.registryURLs, func(address string) bool { return strings.HasPrefix(address, "https:") }) {
		return c, trust.Unused("set tls=true")
	}
	auth, c.tls = secret.Credentials, secret.TLS
	if !strings.HasPrefix(auth, "{") {
		c.Kafka = auth
		return c, nil
	}
	d := json.NewDecoder(strings.NewReader(auth))
	d.DisallowUnknownFields()
	if d.Decode(&c) != nil { // the error could include part of the secret
		return c, errInvalidSecret()
	}
	return c, nil
}

func errInvalidSecret() error {
	return connector.Invalid(`set the secret to USER:PASSWORD, or to {"kafka": "USER:PASSWORD", "registry": "USER:PASSWORD"}`, "the secret for Kafka has an invalid format")
}
