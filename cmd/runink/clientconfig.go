package main

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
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

func flagOrEnv(c *cobra.Command, flag, env string) string {
	if f := c.Flags().Lookup(flag); f != nil && f.Changed {
		return f.Value.String()
	}
	return os.Getenv(env)
}

// selectContext returns the context that a command should use, and its name.
func selectContext(cmd *cobra.Command, cfg *clientconfig.Config) (string, *clientconfig.Context, error) {
	return cfg.Select(flagOrEnv(cmd, "context", envContext))
}

// addressesOf returns the addresses from the flag or the environment variable, or else from the context.
func addressesOf(cmd *cobra.Command, ctx *clientconfig.Context) ([]string, error) {
	list := ctx.Addresses
	for _, address := range mapsx.Sorted(ctx.Nodes) {
		if !slices.Contains(list, address) {
			list = append(list, address)
		}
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

// dialAPI connects to the cluster selected by the command's flags, the environment or the configuration file. The
// caller must close the client.
func dialAPI(cmd *cobra.Command) (*apiclient.Client, error) {
	cfg, name, ctx, err := loadContext(cmd)
	if err != nil {
		return nil, err
	}
	return dialContext(cmd, cfg, name, ctx)
}

// dialContext connects with the credentials from the environment or the context.
func dialContext(cmd *cobra.Command, cfg *clientconfig.Config, name string, ctx *clientconfig.Context) (*apiclient.Client, error) {
	if key := apiKeyOf(ctx); key != "" {
		return dialAs(cmd, cfg, name, ctx, key, nil)
	}
	if ctx.Session != nil {
		return dialWithSession(cmd, cfg, name, ctx)
	}
	cert, err := cfg.OperatorCertificate(name)
	if err != nil {
		return nil, err
	}
	return dialAs(cmd, cfg, name, ctx, "", cert)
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
func tlsOptions(cfg *clientconfig.Config, name string, ctx *clientconfig.Context) (pki.ClientOptions, error) {
	var offset time.Duration
	if ctx.ClockOffset != "" {
		var err error
		if offset, err = time.ParseDuration(ctx.ClockOffset); err != nil {
			return pki.ClientOptions{}, errs.E(errs.Invalid, "read configuration", "%w", err).At(cfg.Path).WithField("clock_offset")
		}
	}
	return pki.ClientOptions{Pin: ctx.CA, Trusts: pki.NodeDir(cfg.File(name, "")).Trusts, Now: func() time.Time { return time.Now().Add(offset) }}, nil
}

// dialAs connects to the cluster and authenticates with key (an API key or session token) or with cert. If neither
// is set, the connection is anonymous.
func dialAs(cmd *cobra.Command, cfg *clientconfig.Config, name string, ctx *clientconfig.Context, key string, cert func() (*tls.Certificate, error)) (*apiclient.Client, error) {
	opts, err := tlsOptions(cfg, name, ctx)
	if err != nil {
		return nil, err
	}
	opts.Certificate = cert
	opts.AllowExpiredCA = cert != nil
	return dialWithTLS(cmd, cfg, name, ctx, key, pki.ClientTLS(opts))
}

func dialWithTLS(cmd *cobra.Command, cfg *clientconfig.Config, name string, ctx *clientconfig.Context, key string, config *tls.Config) (*apiclient.Client, error) {
	addrs, err := addressesOf(cmd, ctx)
	if err != nil {
		return nil, err
	}
	if len(addrs) == 0 && ctx.Bootstrap == nil && ctx.Operator != "" {
		return nil, errs.E(errs.Invalid, "connect to the control plane", "cluster %s has not been bootstrapped and has no known control nodes", ctx.Cluster).
			WithHint("boot the first control node with the kernel arguments that `runink cluster init` printed, then run `runink cluster bootstrap --node n1 --address ADDRESS`")
	}
	return apiclient.New(apiclient.Config{
		Addresses: addrs, Store: controlNodeStore(cmd, cfg, name, ctx), Nodes: ctx.Nodes, TLS: config, APIKey: key, TimeScale: ctx.TimeScale,
		Waiting: func(cause error, remaining time.Duration) {
			fmt.Fprintf(cmd.ErrOrStderr(), "%v; retrying for another %s\n", cause, remaining.Round(time.Second))
		},
		Log: clientLog(cmd),
	})
}

// controlNodeStore returns the directory for the control nodes that a command learns. A command learns none if the
// user has chosen the addresses for it, or if the nodes' own addresses are unreachable from this machine.
func controlNodeStore(cmd *cobra.Command, cfg *clientconfig.Config, name string, ctx *clientconfig.Context) pki.NodeDir {
	if flagOrEnv(cmd, "address", envAddress) != "" || len(ctx.Nodes) > 0 {
		return ""
	}
	return pki.NodeDir(cfg.File(name, ""))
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
func clientLog(cmd *cobra.Command) *slog.Logger {
	if os.Getenv("RUNINK_DEBUG") == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// loadContext loads the client's configuration, and selects a context as selectContext does.
func loadContext(cmd *cobra.Command) (cfg *clientconfig.Config, name string, cc *clientconfig.Context, err error) {
	if cfg, err = clientconfig.Load(); err == nil {
		name, cc, err = selectContext(cmd, cfg)
	}
	return cfg, name, cc, err
}
