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
	c.tls = secret.TLS
	d := json.NewDecoder(strings.NewReader(secret.Credentials))
	d.DisallowUnknownFields()
	if !strings.HasPrefix(secret.Credentials, "{") {
		c.Kafka = secret.Credentials
	} else if d.Decode(&c) != nil { // the error could include part of the secret
		return c, errInvalidSecret()
	}
	usesTLS := slices.ContainsFunc(p.brokers, func(broker string) bool { return p.usesTLS(broker, c) }) ||
		slices.ContainsFunc(p.registryURLs, func(address string) bool { return strings.HasPrefix(address, "https:") })
	if secret.Certificates() && !usesTLS {
		return c, trust.Unused("set tls=true")
	}
	return c, nil
}

func errInvalidSecret() error {
	return connector.Invalid(`set the secret to USER:PASSWORD, or to {"kafka": "USER:PASSWORD", "registry": "USER:PASSWORD"}`, "the secret for Kafka has an invalid format")
}
