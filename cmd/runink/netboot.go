package main

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/agent/rejoin"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/admin/rotate"
	"github.com/runink/runink/cmd/runink/nodecmd"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/uki"
)

func newNetbootCmd() *cobra.Command {
	var listen string
	var cfg netboot.Config
	c := &cobra.Command{
		Use:   "netboot --listen ADDRESS --image DIR",
		Short: "Run a network boot (PXE) server",
		Long: `Boot BIOS and UEFI machines on the network of this host's ADDRESS. The server runs alongside the
network's existing DHCP server and does not assign addresses. It serves iPXE over TFTP, and the boot
script, kernel and initramfs over HTTP (port 7465, or the port in ADDRESS:PORT).

A machine that has not been admitted keeps retrying. "runink node machines" lists it, and
"runink node admit" assigns it a node name. Each boot receives a new single-use token.

The server connects to the current context's cluster with an API key that has the netboot role, which
allows nothing else. A control node runs the same server if it has the kernel argument
runink.netboot=ADDRESS.

A signed image is served to every UEFI machine that requests it over PXE or HTTP. This mode needs no API
key and creates no tokens.`,
		Example: `  RUNINK_API_KEY=rk_… runink netboot --listen 10.0.0.5 --image build/metal`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			const op = "netboot"
			if listen == "" {
				return missingFlag(op, "--listen").WithHint("specify this host's address on the machines' network, such as --listen 10.0.0.5")
			}
			if cfg.Image == "" {
				return missingFlag(op, "--image").WithHint("specify the directory created by `make metal`, such as --image build/metal")
			}
			var err error
			if cfg.Address, cfg.HTTPPort, err = netbootAddress(listen); err != nil {
				return err
			}
			if uki.IsSignedImageDir(cfg.Image) {
				if len(cfg.Append) > 0 || c.Flags().Changed("ipxe") {
					return errs.E(errs.Invalid, op, "--append and --ipxe cannot be used with a signed image").WithHint("pass the kernel arguments and iPXE to `runink image sign` instead")
				}
				return serveNetboot(c, cfg)
			}
			if err := checkAppendArgs(cfg.Append); err != nil {
				return err
			}
			return serveForCluster(c, cfg)
		},
	}
	addClientFlags(c)
	c.Flags().StringVar(&listen, "listen", "", "this host's ADDRESS[:PORT] on the machines' network; PORT is the HTTP port")
	c.Flags().StringVar(&cfg.Image, "image", "", "image directory created by make metal; a rebuilt image is served from the next boot")
	c.Flags().StringVar(&cfg.IPXE, "ipxe", netboot.DefaultIPXE, "directory with undionly.kpxe and snponly.efi from Debian's ipxe package")
	c.Flags().StringArrayVar(&cfg.Append, "append", nil, "extra kernel argument for every machine, such as console=ttyS1,115200")
	return c
}

// serveForCluster serves an unsigned image, whose kernel arguments come from the cluster.
func serveForCluster(c *cobra.Command, cfg netboot.Config) error {
	api, trust, err := dialAsBootServer(c)
	if err != nil {
		return err
	}
	defer api.Close()
	// Report missing permissions now, instead of later on a booting machine's console.
	permission, err := v1.NewIdentityServiceClient(api).CanI(c.Context(), &v1.CanIRequest{Method: "MachineService/Boot"})
	switch {
	case errors.Is(err, errs.Unavailable), errors.Is(err, errs.Timeout): // after a power cut, this host may be the first to start
		trust.Log.Warn("machines will wait until the cluster responds", "err", err)
	case err != nil:
		return err
	case !permission.GetAllowed():
		return errs.E(errs.Denied, "netboot", "%s", permission.GetReason()).WithHint("create a key with `runink apikey create --role netboot` and set %s", clientconfig.EnvAPIKey)
	}
	machines := v1.NewMachineServiceClient(api)
	cfg.Ask = func(ctx context.Context, r netboot.Request) (netboot.Answer, error) {
		return nodecmd.RequestBootInstructions(ctx, machines, r)
	}
	cfg.Describe = func(ctx context.Context) (netboot.Cluster, error) { return rejoin.Describe(ctx, machines) }
	var learners sync.WaitGroup
	defer learners.Wait()
	ctx, stop := context.WithCancel(c.Context())
	defer stop()
	trust.Update(ctx, api)
	learners.Go(func() { trust.Run(ctx, api) })
	learners.Go(func() { api.KeepLearning(ctx) })
	learners.Go(func() { keepKeyInUse(ctx, api, trust.Log) })
	return serveNetboot(c, cfg)
}

// keepKeyInUse calls the leader, which lets an unused key expire. The server's other regular calls may reach only a follower.
func keepKeyInUse(ctx context.Context, api *apiclient.Client, log *slog.Logger) {
	for retry.Sleep(ctx, time.Hour) == nil {
		if _, err := v1.NewIdentityServiceClient(api).WhoAmI(ctx, &v1.WhoAmIRequest{}); err != nil && ctx.Err() == nil {
			log.Warn("cannot renew the API key", "err", err)
		}
	}
}

func dialAsBootServer(c *cobra.Command) (*apiclient.Client, *rotate.Follower, error) {
	cc, err := loadContext(c)
	if err != nil {
		return nil, nil, err
	}
	trust := &rotate.Follower{TimeScale: cc.TimeScale, Log: stderrLog(c)}
	if trust.Options, err = cc.tlsOptions(); err != nil {
		return nil, nil, err
	}
	trust.Save = func(st *v1.ClusterStatusResponse) error {
		current, err := clientconfig.Load()
		if err != nil {
			return err
		}
		return rotate.UpdateTrust(current, cc.name, st, c.ErrOrStderr())
	}
	if key := apiKeyOf(cc.Context); key != "" {
		api, err := cc.dialWithTLS(key, trust.TLS())
		return api, trust, err
	}
	api, err := cc.dial() // a person's credentials; a new root takes effect at the next start
	return api, trust, err
}

func serveNetboot(c *cobra.Command, cfg netboot.Config) error {
	cfg.Log = stderrLog(c)
	nodecmd.ReduceGCPercent()
	s, err := netboot.Open(cfg)
	if err != nil {
		return err
	}
	printf(c, "serving machines on the network of %s; press Ctrl-C to stop\n", cfg.Address)
	return s.Serve(c.Context())
}

// netbootAddress parses --listen.
func netbootAddress(s string) (netip.Addr, uint16, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return a, netboot.DefaultHTTPPort, nil
	}
	ap, err := netip.ParseAddrPort(s)
	if err != nil || ap.Port() == 0 {
		return netip.Addr{}, 0, errs.E(errs.Invalid, "netboot", "expected ADDRESS or ADDRESS:PORT, got %q", s).WithField("--listen").WithHint("use a value such as 10.0.0.5 or 10.0.0.5:8080")
	}
	return ap.Addr(), ap.Port(), nil
}

// checkAppendArgs validates the kernel arguments from --append. It rejects arguments that identify a node, because
// the cluster sets those separately for each admitted machine.
func checkAppendArgs(args []string) error {
	for _, w := range args {
		if strings.ContainsFunc(w, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`'"\$|&`, r) }) || w == "" {
			return errs.E(errs.Invalid, "netboot", "%q is not a single plain kernel argument", w).WithField("--append").
				WithHint("repeat the flag for each argument, and do not use white space, quotes or iPXE shell metacharacters")
		}
		switch key, _, _ := strings.Cut(w, "="); {
		case slices.Contains(installKeys, key):
			return errs.E(errs.Invalid, "netboot", "%s is set per machine, for machines that install to disk", key).WithField("--append").
				WithHint("omit it, and admit those machines with: runink node admit MACHINE --node NAME --install DISK")
		case slices.Contains(recordKeys, key):
			return errs.E(errs.Invalid, "netboot", "%s is set from each machine's record", key).WithField("--append").WithHint("omit this argument")
		}
	}
	// Check that a node can parse the extra arguments. Combine them with sample values for the arguments that the
	// cluster sets.
	pin := "sha256:" + strings.Repeat("0", 64)
	record := "runink.cluster=c runink.node=n runink.role=worker runink.join=10.0.0.1:7460 runink.ca=" + pin
	if _, err := nodecfg.Parse(record + " " + strings.Join(args, " ")); err != nil {
		return errs.E(errs.Invalid, "netboot", "%w", err).WithField("--append").WithHint("%s", errs.HintOf(err))
	}
	return nil
}

// recordKeys lists the kernel arguments that the cluster sets for each machine.
var recordKeys = []string{
	"runink.cluster", "runink.node", "runink.role", "runink.join", "runink.ca", "runink.operator", "runink.token", "runink.timescale",
}

// installKeys lists the kernel arguments that the cluster sets for a machine that installs to disk.
var installKeys = []string{"runink.install", "runink.wipe"}
