package operator

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/trust/pki"
)

// APIConfig returns the addresses and the operator's credentials from the current context.
func (c *CLI) APIConfig() (apiclient.Config, error) {
	raw, err := os.ReadFile(c.Config)
	if err != nil {
		return apiclient.Config{}, err
	}
	var cfg struct {
		Current  string `json:"current"`
		Contexts map[string]struct {
			Addresses []string          `json:"addresses"`
			Nodes     map[string]string `json:"nodes"`
			CA        string            `json:"ca"`
		} `json:"contexts"`
	}
	if err := json.Unmarshal(raw, &cfg); err != nil {
		return apiclient.Config{}, fmt.Errorf("%s: %w", c.Config, err)
	}
	current := cfg.Contexts[cfg.Current]
	dir := filepath.Join(filepath.Dir(c.Config), cfg.Current)
	key, err := pki.LoadKey(filepath.Join(dir, "operator.key"))
	if err != nil {
		return apiclient.Config{}, err
	}
	chain, err := pki.LoadCerts(filepath.Join(dir, "operator.crt"))
	if err != nil {
		return apiclient.Config{}, err
	}
	cert := pki.TLSCertificate(key, chain)
	for _, a := range current.Nodes {
		current.Addresses = append(current.Addresses, a)
	}
	return apiclient.Config{Addresses: current.Addresses, Nodes: current.Nodes, TLS: pki.ClientTLS(pki.ClientOptions{
		Pin: current.CA, Now: time.Now, Certificate: func() (*tls.Certificate, error) { return cert, nil },
	})}, nil
}
