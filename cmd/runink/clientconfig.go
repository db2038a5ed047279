package main

import (
	"crypto/tls"
	"log/slog"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/trust/pki"
)

// Environment variables override the configuration file, and flags override both.
const (
	envContext = "RUNINK_CONTEXT" // context name
	envAddress = "RUNINK_ADDRESS" // host:port of a control node
)

// addClientFlags adds the flags shared by all commands that connect to a cluster.
func addClientFlags(c *cobra.Command) {
	c.PersistentFlags().String("context", "", "client context to use ($"+envContext+")")
	c.PersistentFlags().StringSlice("address", nil, "control node addresses (HOST[:PORT]), overriding the context ($"+envAddress+")")
}

func flagOrEnv(c command, flag, env string) string {
	if f := c.Flags().Lookup(flag); f != nil && f.Changed {
		return f.Value.String()
	}
	return os.Getenv(env)
}

// addressesOf returns the addresses from the flag or the environment variable, or else from the context.
func addressesOf(cmd command, ctx *clientconfig.Context) ([]string, error) {
	list := ctx.Addresses
	for _, address := range mapsx.Sorted(ctx.Nodes) {
		list = slicesx.AppendNew(list, address)
	}
	if f := cmd.Flags().Lookup("address"); f != nil && f.Changed {
		v, err := cmd.Flags().GetStringSlice("address")
		if err != nil {
			return nil, err
		}
		list = v
	} else if v := os.Getenv(envAddress); v != "" {
		list = []string{v}
	}
	return slicesx.Map(list, withPort), nil
}

// withPort appends the default API port if host has no port.
func withPort(host string) string {
	if _, _, err := net.SplitHostPort(host); err == nil {
		return host
	}
	return net.JoinHostPort(host, strconv.Itoa(nodecfg.PortAPI))
}

// clientContext is a context of the configuration file, and the command that uses it.
type clientContext struct {
	*clientconfig.Context
	name string
	cfg  *clientconfig.Config
	cmd  command
}

// loadContext loads the client's configuration, and selects the context that a command should use.
func loadContext(cmd command) (*clientContext, error) {
	cfg, err := clientconfig.Load()
	if err != nil {
		return nil, err
	}
	name, ctx, err := cfg.Select(flagOrEnv(cmd, "context", envContext))
	return &clientContext{ctx, name, cfg, cmd}, err
}

// file returns the path of a file in the context's directory.
func (cc *clientContext) file(name string) string { return cc.cfg.File(cc.name, name) }

// dialAPI connects to the cluster selected by the command's flags, the environment or the configuration file. The
// caller must close the client.
func dialAPI(cmd command) (*apiclient.Client, error) {
	cc, err := loadContext(cmd)
	if err != nil {
		return nil, err
	}
	return cc.dial()
}

// dial connects with the credentials from the environment or the context.
func (cc *clientContext) dial() (*apiclient.Client, error) {
	if key := apiKeyOf(cc.Context); key != "" {
		return cc.dialAs(key, nil)
	}
	if cc.Session != nil {
		return cc.dialWithSession()
	}
	cert, err := cc.cfg.OperatorCertificate(cc.name)
	if err != nil {
		return nil, err
	}
	return cc.dialAs("", cert)
}

// apiKeyOf returns the API key to use. It returns "" if there is no key or if a login session overrides the context's
// key.
func apiKeyOf(ctx *clientconfig.Context) string {
	if key := os.Getenv(clientconfig.EnvAPIKey); key != "" || ctx.Session != nil {
		return key
	}
	return ctx.APIKey
}

// tlsOptions returns the options for verifying a context's control nodes.
func (cc *clientContext) tlsOptions() (pki.ClientOptions, error) {
	var offset time.Duration
	if cc.ClockOffset != "" {
		var err error
		if offset, err = time.ParseDuration(cc.ClockOffset); err != nil {
			return pki.ClientOptions{}, errs.E(errs.Invalid, "read configuration", "%w", err).At(cc.cfg.Path).WithField("clock_offset")
		}
	}
	return pki.ClientOptions{Pin: cc.CA, Trusts: pki.NodeDir(cc.file("")).Trusts, Now: func() time.Time { return time.Now().Add(offset) }}, nil
}

// dialAs connects to the cluster and authenticates with key (an API key or session token) or with cert. If neither
// is set, the connection is anonymous.
func (cc *clientContext) dialAs(key string, cert func() (*tls.Certificate, error)) (*apiclient.Client, error) {
	opts, err := cc.tlsOptions()
	if err != nil {
		return nil, err
	}
	opts.Certificate = cert
	opts.AllowExpiredCA = cert != nil
	return cc.dialWithTLS(key, pki.ClientTLS(opts))
}

func (cc *clientContext) dialWithTLS(key string, config *tls.Config) (*apiclient.Client, error) {
	addrs, err := addressesOf(cc.cmd, cc.Context)
	if err != nil {
		return nil, err
	}
	if len(addrs) == 0 && cc.Bootstrap == nil && cc.Operator != "" {
		return nil, errs.E(errs.Invalid, "connect to the control plane", "cluster %s has not been bootstrapped and has no known control nodes", cc.Cluster).
			WithHint("boot the first control node with the kernel arguments that `runink cluster init` printed, then run `runink cluster bootstrap --node n1 --address ADDRESS`")
	}
	return apiclient.New(apiclient.Config{
		Addresses: addrs, Store: cc.controlNodeStore(), Nodes: cc.Nodes, TLS: config, APIKey: key, TimeScale: cc.TimeScale,
		Waiting: func(cause error, remaining time.Duration) {
			eprintf(cc.cmd, "%v; retrying for another %s\n", cause, remaining.Round(time.Second))
		},
		Log: clientLog(cc.cmd),
	})
}

// controlNodeStore returns the directory for the control nodes that a command learns. A command learns none if the
// user has chosen the addresses for it, or if the nodes' own addresses are unreachable from this machine.
func (cc *clientContext) controlNodeStore() pki.NodeDir {
	if flagOrEnv(cc.cmd, "address", envAddress) != "" || len(cc.Nodes) > 0 {
		return ""
	}
	return pki.NodeDir(cc.file(""))
}

// withLearned adds the control nodes in store to the configured addresses, for uses other than an API client.
func withLearned(store pki.NodeDir, configured []string) ([]string, error) {
	if store == "" {
		return configured, nil
	}
	learned, err := store.ControlNodes()
	return learned.Addresses(configured), err
}

// clientLog returns the logger for retries, or nil unless RUNINK_DEBUG is set.
func clientLog(cmd command) *slog.Logger {
	if os.Getenv("RUNINK_DEBUG") == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelDebug}))
}
