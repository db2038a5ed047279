package nodecmd

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/node/diagnose"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/tpm"
	"github.com/runink/runink/internal/trust/tpm/evidence"
)

// earlyCommand returns a command that PID 1 runs before the state disk is mounted.
func earlyCommand(name, short string, run func(context.Context, attestation, func(nodecfg.Status)) error) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: short + " (started by PID 1)", Hidden: true, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := loadNode(nodecfg.ConfigFile, "run `runink node --help` to list the operator commands")
			if err != nil {
				return err
			}
			log := slog.New(slog.NewTextHandler(os.Stderr, nil))
			report := (&nodeFlags{statusDir: nodecfg.StatusDir}).statusReporter(name, log)
			if err = run(c.Context(), attestation{cfg: cfg, log: log}, report); err != nil {
				report(nodecfg.Failed(err))
			}
			return err
		},
	}
}

func newAttestCmd() *cobra.Command {
	return earlyCommand("attest", "Attest the image that this machine booted", func(ctx context.Context, a attestation, report func(nodecfg.Status)) error {
		resp, err := a.await(ctx, report)
		if err != nil {
			return err
		}
		return fsx.WriteFileAtomic(nodecfg.RecordFile, []byte(strings.Join(resp.GetWords(), " ")), 0o600)
	})
}

// attestation holds the information that a machine sends to the cluster in addition to its TPM evidence.
type attestation struct {
	cfg     nodecfg.Config
	dir     pki.NodeDir // optional; knows the present control nodes, and those that were given up
	nodeKey string      // optional
	locked  tpm.Locked  // optional
	log     *slog.Logger
}

const attestRetryInterval = 3 * time.Second

// await repeats the attestation until the cluster accepts the machine. It calls report whenever the reason for the
// rejection changes.
func (a attestation) await(ctx context.Context, report func(nodecfg.Status)) (*v1.AttestResponse, error) {
	t, err := tpm.Open()
	if err != nil {
		return nil, err
	}
	defer t.Close()
	prover, err := evidence.NewProver(t)
	if err != nil {
		return nil, err
	}
	prover.Request.Mac, prover.Request.Locked = firstMAC(), string(a.locked)
	api, err := a.dial()
	if err != nil {
		return nil, err
	}
	defer api.Close()
	s := nodecfg.Status{Detail: map[string]string{nodecfg.DetailTPM: tpm.Fingerprint(prover.Request.GetEndorsementKey())}}
	for {
		resp, err := a.try(ctx, v1.NewMachineServiceClient(api), prover)
		if err == nil || apiclient.IsRevoked(err) {
			return resp, err
		}
		if s.Message != err.Error() {
			s.State, s.Message, s.Hint = nodecfg.StateFailed, err.Error(), errs.HintOf(err)
			if errors.Is(err, errs.NotFound) {
				s.State = nodecfg.StateWaiting
			}
			report(s)
		}
		if err := retry.Sleep(ctx, attestRetryInterval); err != nil {
			return nil, err
		}
	}
}

// dial does not check certificate dates, because the clock may not have been set yet.
func (a attestation) dial() (*apiclient.Client, error) {
	trust := pki.ClientOptions{Pin: a.cfg.CA}
	if a.dir != "" {
		trust.Trusts = a.dir.Trusts
	}
	return apiclient.New(apiclient.Config{Addresses: a.cfg.Join, Store: a.dir, TLS: pki.ClientTLS(trust), TimeScale: a.cfg.TimeScale, Log: a.log})
}

func (a attestation) try(ctx context.Context, api v1.MachineServiceClient, prover *evidence.Prover) (*v1.AttestResponse, error) {
	disks := diagnose.Disks(os.DirFS("/")) // rescan on every attempt, because some controllers detect their disks late
	prover.Request.Disks = disks[:min(len(disks), 64)]
	challenge, err := api.Challenge(ctx, prover.Request)
	if err != nil {
		return nil, err
	}
	request, err := prover.Answer(challenge, a.nodeKey)
	if err != nil {
		return nil, err
	}
	request.Node, request.Role = a.cfg.Node, string(a.cfg.Role)
	return api.Attest(ctx, request)
}

// cachedTPMFingerprint returns a function that reads the ID by which this machine is admitted. A TPM may take many
// seconds to derive its keys.
func cachedTPMFingerprint() func() (string, error) {
	var cached atomic.Pointer[string]
	return func() (string, error) {
		if id := cached.Load(); id != nil {
			return *id, nil
		}
		t, err := tpm.Open()
		if err != nil {
			return "", err
		}
		defer t.Close()
		prover, err := evidence.NewProver(t)
		if err != nil {
			return "", err
		}
		id := tpm.Fingerprint(prover.Request.GetEndorsementKey())
		cached.Store(&id)
		return id, nil
	}
}

// firstMAC returns the MAC address of an Ethernet interface that is in use, or "". Its only purpose is to help
// operators find the machine.
func firstMAC() string {
	if s, err := nodecfg.LoadNet(nodecfg.NetFile); err == nil {
		for _, a := range s.Addresses {
			if nic, err := net.InterfaceByName(a.Interface); err == nil && len(nic.HardwareAddr) == 6 {
				return nic.HardwareAddr.String()
			}
		}
	}
	return ""
}
