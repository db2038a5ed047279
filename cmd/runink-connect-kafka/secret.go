package main

import (
	"crypto/tls"
	"encoding/json"
	"slices"
	"strings"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// credentials are those of a secret, each USER:PASSWORD or empty.
type credentials struct {
	Kafka    string `json:"kafka"`
	Registry string `json:"registry"`
	tls      *tls.Config
}

// credentialsOf reads a secret. Text that is no JSON is for Kafka only: the registry may be another company's.
func (p *place) credentialsOf(auth string) (c credentials, err error) {
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return c, err
	}
	if secret.Certificates() && !p.tls && !slices.ContainsFunc(p.registry, func(address string) bool { return strings.HasPrefix(address, "https:") }) {
		return c, trust.Unused("write tls=true")
	}
	auth, c.tls = secret.Credentials, secret.TLS
	if !strings.HasPrefix(auth, "{") {
		c.Kafka = auth
		return c, nil
	}
	d := json.NewDecoder(strings.NewReader(auth))
	d.DisallowUnknownFields()
	if d.Decode(&c) != nil { // the error could have a part of the secret
		return c, errSecret()
	}
	return c, nil
}

func errSecret() error {
	return connector.Invalid(`write USER:PASSWORD into it, or {"kafka": "USER:PASSWORD", "registry": "USER:PASSWORD"}`, "the secret for Kafka has another form")
}
