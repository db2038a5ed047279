package main

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/plan"
)

func newContextCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "context", Short: "Manage client contexts for connecting to clusters",
		Example: "  runink context add prod --address 10.0.0.11 --ca sha256:3f… --api-key-stdin < key",
	}
	c.AddCommand(newContextAddCmd(), newContextListCmd(), newContextUseCmd())
	return c
}

func newContextAddCmd() *cobra.Command {
	var ca string
	var addresses []string
	var keyStdin bool
	c := &cobra.Command{
		Use: "add NAME --address HOST --ca PIN", Short: "Add a context for an existing cluster", Args: exactArgs(1, "NAME"),
		Example: "  runink context add prod --address 10.0.0.11 --ca sha256:3f… --api-key-stdin < key",
		RunE: func(c *cobra.Command, args []string) error {
			const op = "context add"
			cfg, err := clientconfig.Load()
			if err != nil {
				return err
			}
			if _, ok := cfg.Contexts[args[0]]; ok {
				return errs.E(errs.Exists, op, "%s already has a context %q", cfg.Path, args[0]).WithField("NAME").WithHint("choose another name")
			}
			if !plan.IsDNSLabel(args[0]) {
				return errs.E(errs.Invalid, op, "%q is not a DNS label", args[0]).WithField("NAME")
			}
			if !nodecfg.IsPin(ca) {
				return badFingerprint(op, "--ca", ca).WithHint("ask an operator for the fingerprint; it is the runink.ca kernel argument of every node")
			}
			if len(addresses) == 0 {
				return missingFlag(op, "--address")
			}
			cc := &clientconfig.Context{Cluster: args[0], CA: ca}
			for _, a := range addresses {
				cc.Addresses = append(cc.Addresses, withPort(a))
			}
			if keyStdin {
				data, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 4096))
				if err != nil {
					return errs.E(errs.Internal, op, "%w", err)
				}
				cc.APIKey = strings.TrimSpace(string(data))
			}
			cfg.Contexts[args[0]] = cc
			cfg.Current = args[0]
			return cfg.Save()
		},
	}
	c.Flags().StringVar(&ca, "ca", "", "fingerprint of the cluster's root CA (sha256:…)")
	c.Flags().StringSliceVar(&addresses, "address", nil, "control node addresses (HOST[:PORT])")
	c.Flags().BoolVar(&keyStdin, "api-key-stdin", false, "read an API key from standard input and store it in the configuration file")
	return c
}

// contextEntry is one row of `context list`. It never includes the context's API key.
type contextEntry struct {
	Name       string   `json:"name"`
	Current    bool     `json:"current"`
	Addresses  []string `json:"addresses"`
	Credential string   `json:"as"` // operator, API key or login
}

func newContextListCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "list", Short: "List contexts", Args: cobra.NoArgs, Example: "  runink context list",
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := clientconfig.Load()
			if err != nil {
				return err
			}
			list := []contextEntry{}
			for n, cc := range mapsx.Sorted(cfg.Contexts) {
				e := contextEntry{Name: n, Current: n == cfg.Current, Addresses: cc.Addresses, Credential: "operator"}
				switch {
				case cc.Session != nil:
					e.Credential = "login"
				case cc.APIKey != "":
					e.Credential = "API key"
				}
				list = append(list, e)
			}
			return emitJSON(c, map[string]any{"contexts": list}, func(w io.Writer) {
				row(w, "CURRENT", "NAME", "ADDRESSES", "AS")
				for _, e := range list {
					cur := ""
					if e.Current {
						cur = "*"
					}
					row(w, cur, e.Name, strings.Join(e.Addresses, ","), e.Credential)
				}
			})
		},
	})
}

func newContextUseCmd() *cobra.Command {
	return &cobra.Command{
		Use: "use NAME", Short: "Set the current context", Args: exactArgs(1, "NAME"), Example: "  runink context use prod",
		RunE: func(c *cobra.Command, args []string) error {
			cfg, err := clientconfig.Load()
			if err != nil {
				return err
			}
			if _, ok := cfg.Contexts[args[0]]; !ok {
				return errs.E(errs.NotFound, "context use", "%s has no context %q", cfg.Path, args[0]).WithField("NAME").WithHint("run `runink context list` to list contexts")
			}
			cfg.Current = args[0]
			if err := cfg.Save(); err != nil {
				return err
			}
			printf(c, "now using %s\n", args[0])
			return nil
		},
	}
}
