// Package clientconfig stores a user's contexts: the clusters that they have configured, and the keys and
// certificates for each.
//
// Every file is replaced atomically, but nothing is locked. After a long wait, load the configuration again before
// saving it, or changes made by other commands will be overwritten. The package never contacts a cluster.
package clientconfig

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/retry"
)

// Environment variables that override the configuration.
const (
	EnvConfig = "RUNINK_CONFIG" // path of the configuration file
	EnvAPIKey = "RUNINK_API_KEY"
)

// Config is the content of ~/.config/runink/config.json: the clusters that this user has configured.
type Config struct {
	Current  string              `json:"current,omitempty"`
	Contexts map[string]*Context `json:"contexts"`

	Path string `json:"-"` // location of the file
}

// Context holds the connection settings and credentials for one cluster. Its files are in a directory next to
// config.json that is named after the context: root.crt and, for an operator, root.key, operator.crt and
// operator.key.
type Context struct {
	Cluster   string   `json:"cluster"`
	Addresses []string `json:"addresses,omitempty"` // host:port of control nodes
	// Nodes maps control node names to the addresses at which this machine reaches them. It is needed only if port
	// forwarding or NAT makes these addresses differ from the nodes' own.
	Nodes     map[string]string `json:"nodes,omitempty"`
	CA        string            `json:"ca"`                 // fingerprint of the root CA
	Operator  string            `json:"operator,omitempty"` // fingerprint of the operator's key
	APIKey    string            `json:"api_key,omitempty"`
	Session   *Session          `json:"session,omitempty"` // login session; takes precedence over the other credentials
	TimeScale retry.Scale       `json:"time_scale,omitempty"`
	// ClockOffset is the duration by which the cluster's clock is ahead of this machine's. It is for clusters whose
	// clocks were changed deliberately. Certificates are validated against the adjusted time.
	ClockOffset string `json:"clock_offset,omitempty"`

	Bootstrap *BootstrapRecord `json:"bootstrap,omitempty"`
	// Rotation is the request ID of a secrets rotation whose response has not been received.
	Rotation string `json:"rotation,omitempty"`
}

// Session is a session created by `runink login`.
type Session struct {
	Token   string    `json:"token"`
	Renewal string    `json:"renewal,omitempty"` // renewal token; empty if the session cannot be renewed
	Expires time.Time `json:"expires"`
}

// BootstrapRecord records that a bootstrap request was sent. It lets a retry reuse the request ID, and prevents an
// operator from bootstrapping a cluster twice.
type BootstrapRecord struct {
	Node      string    `json:"node"`
	RequestID string    `json:"request_id"`
	ClusterID string    `json:"cluster_id,omitempty"` // empty if the request was sent but no response was received
	Time      time.Time `json:"time"`
	From      string    `json:"from,omitempty"` // digest of the backup that the cluster is bootstrapped from
}

func configPath() (string, error) {
	if p := os.Getenv(EnvConfig); p != "" {
		return p, nil
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", errs.E(errs.Invalid, "find configuration", "%w", err).WithHint("set %s to a path", EnvConfig)
	}
	return filepath.Join(dir, "runink", "config.json"), nil
}

// Load reads the user's configuration. A missing file is treated as empty.
func Load() (*Config, error) {
	const op = "read configuration"
	path, err := configPath()
	if err != nil {
		return nil, err
	}
	c := &Config{Path: path, Contexts: map[string]*Context{}}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	if err := json.Unmarshal(data, c); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).At(path).WithHint("fix or remove the file")
	}
	mapsx.Init(&c.Contexts)
	return c, nil
}

// Save writes the configuration atomically.
func (c *Config) Save() error {
	const op = "write configuration"
	data, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if err := os.MkdirAll(filepath.Dir(c.Path), 0o700); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	return errs.Classify(errs.Internal, op, fsx.WriteFileAtomic(c.Path, append(data, '\n'), 0o600))
}

// File returns the path of one of a context's files.
func (c *Config) File(context, name string) string {
	return filepath.Join(filepath.Dir(c.Path), context, name)
}

// Select returns the named context, or the current context if name is empty, along with its name.
func (c *Config) Select(name string) (string, *Context, error) {
	const op = "select context"
	if name == "" {
		name = c.Current
	}
	if name == "" {
		return "", nil, errs.E(errs.Invalid, op, "no cluster is configured in %s", c.Path).WithField("--context").
			WithHint("run `runink cluster init NAME` to create a cluster, or `runink context add` to use an existing one")
	}
	ctx, ok := c.Contexts[name]
	if !ok {
		return "", nil, errs.E(errs.NotFound, op, "%s has no context %q", c.Path, name).WithField("--context").
			WithHint("run `runink context list` to list contexts")
	}
	return name, ctx, nil
}
