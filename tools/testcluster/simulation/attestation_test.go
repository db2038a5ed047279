package simulation

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/runink/runink/agent/rejoin"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/tpm"
	"github.com/runink/runink/internal/trust/tpm/evidence"
	"github.com/runink/runink/tools/tpmtest"
)

// A recovery loses a worker's join and, with odd seeds, the admission of its TPM. Its first attestation then hangs.
func TestWorkerAttestsAgain(t *testing.T) {
	prover, err := evidence.NewProver((&tpmtest.Machine{Dir: t.TempDir()}).Boot(t, "image"))
	if err != nil {
		t.Fatal(err)
	}
	id := tpm.Fingerprint(prover.Request.EndorsementKey)
	forSeeds(t, 2, func(c *cluster) {
		c.start(1, 0)
		defer c.oracle.disrupt()()
		ctx, n := c.t.Context(), c.newNode("signed", "worker")
		admit := func() {
			_, err := v1.NewMachineServiceClient(c.api).Admit(ctx, &v1.AdmitMachineRequest{Id: id, Node: n.name, Role: "worker"})
			c.must(err)
		}
		secrets, err := call(ctx, v1.NewClusterServiceClient(c.api).RotateSecrets, &v1.RotateSecretsRequest{})
		c.must(err)
		_, err = v1.NewMachineServiceClient(c.api).AllowProgram(ctx, &v1.AllowProgramRequest{Digest: tpmtest.Digest("image")})
		c.must(err)
		want := "runink node admit MACHINE --node " + n.name
		if c.seed%2 == 0 {
			admit()
			want = "runink node machines"
		}
		path := c.takeBackup()
		admit()

		p, attempts := n.newProcess(), 0
		defer p.kill()
		worker := rejoin.Worker{Join: n.joinOptions(p), TPM: func() (string, error) { return id, nil }}
		worker.Join.Attest = func(ctx context.Context) (string, error) {
			if attempts++; attempts == 2 {
				<-ctx.Done()
				return "", ctx.Err()
			}
			return n.attest(prover), nil
		}
		_, err = apiclient.Join(ctx, worker.Join)
		c.must(err)
		c.switchOff(c.controls[0])
		c.bootstrapFrom(path, secrets.RecoveryKey)
		_, err = backup.Recover(ctx, c.api, path, apiclient.NewRequestID(), backup.Exclusions{})
		c.must(err)

		c.background.Go(func() {
			time.Sleep(time.Minute)
			if f := c.findingOf("refused nodes"); f.Command != want {
				c.violation("doctor says %+v, want %s", f, want)
			}
			admit()
		})
		limited, cancel := context.WithTimeout(ctx, 5*time.Minute)
		defer cancel()
		if err := worker.Watch(limited, func() time.Duration { return time.Hour }); !errors.Is(err, rejoin.ErrRejoined) {
			c.violation("the worker has not returned: %v", err)
		}
		c.must(apiclient.Renew(ctx, worker.Join))
	})
}

// attest returns a ticket for the node's key.
func (n *node) attest(prover *evidence.Prover) string {
	c := n.c
	anonymous := c.dial(pki.ClientOptions{Root: c.root.Cert()})
	defer anonymous.Close()
	api := v1.NewMachineServiceClient(anonymous)
	challenge, err := api.Challenge(c.t.Context(), prover.Request)
	c.must(err)
	answer, err := prover.Answer(challenge, n.keyOnConsole())
	c.must(err)
	answer.Role = string(n.config.Role)
	resp, err := api.Attest(c.t.Context(), answer)
	c.must(err)
	return resp.Ticket
}
