package pipeline

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"path"
	"strings"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// secretsVariable is the environment variable that holds the directory of a slice's secret files.
const secretsVariable = "RUNINK_SECRETS"

// deliverSecrets puts each secret value where the plan specifies: in an environment variable, in a file, or in the
// slice's spec. The slice's context reads values from the spec. The values are only ever held in memory. The
// attempt's record contains the names of secrets but never their values.
func deliverSecrets(uses []*apiv1.SecretUse, values map[string][]byte, spec *slicechan.Spec, ls *keeper.LaunchSpec) error {
	const op = "deliver secrets"
	for _, u := range uses {
		value, ok := values[u.Path]
		if !ok {
			return errs.E(errs.Internal, op, "the leader did not send the secret").WithField(u.Path)
		}
		if u.Auth {
			mapsx.Set(&spec.Auth, u.Path, value)
			continue
		}
		if u.File != "" {
			if ls.Secrets == nil {
				ls.Secrets, spec.SecretFiles = map[string][]byte{}, map[string]string{}
				ls.Env = append(ls.Env, secretsVariable+"="+keeper.SecretsDir)
			}
			ls.Secrets[u.File] = value
			spec.SecretFiles[u.Path] = path.Join(keeper.SecretsDir, u.File)
			continue // the slice's context reads the value from the file
		}
		if u.Env != "" {
			if bytes.IndexByte(value, 0) >= 0 {
				return errs.E(errs.Invalid, op, "the value contains a NUL byte, so it cannot be stored in environment variable %s", u.Env).WithField(u.Path).
					WithHint("set as=\"file\" in its @secret")
			}
			ls.Env = append(ls.Env, u.Env+"="+string(value))
		}
		mapsx.Set(&spec.Secrets, u.Path, value)
	}
	return nil
}

// requestGrant requests the slice's secrets and masking key from the leader. If an edge leaves the node, it also
// generates a TLS key and requests a certificate for that key. The leader records every secret that it hands out.
func (t pipelineSlice) requestGrant(ctx context.Context, assignment *apiv1.SliceAssignment, spec *slicechan.Spec, ls *keeper.LaunchSpec) error {
	remote := workload.HasRemotePeers(assignment, t.node.Name())
	if len(assignment.Secrets) == 0 && !remote && !assignment.MaskKey {
		return nil
	}
	t.Report("preparing", "requesting secrets and certificate")
	req := &apiv1.SliceGrantRequest{Key: assignment.Key}
	var key *ecdsa.PrivateKey
	if remote {
		var err error
		if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
			return err
		}
		if req.Csr, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key); err != nil {
			return err
		}
	}
	var resp *apiv1.SliceGrantResponse
	err := t.RetryWhilePlaced(ctx, "request secrets and certificate", func(ctx context.Context) (err error) {
		resp, err = apiv1.NewAgentServiceClient(t.node.API()).SliceGrant(ctx, req)
		return err
	})
	if err != nil {
		return err
	}
	if err := deliverSecrets(assignment.Secrets, resp.Secrets, spec, ls); err != nil {
		return err
	}
	t.HideSecrets(resp.Secrets)
	spec.MaskKey = resp.MaskKey
	if !remote {
		return nil
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	var chain strings.Builder
	for _, c := range resp.Chain {
		if err := pem.Encode(&chain, &pem.Block{Type: "CERTIFICATE", Bytes: c}); err != nil {
			return err
		}
	}
	spec.TLS = &slicechan.TLS{
		Cert: chain.String(),
		Key:  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})),
		CA:   string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: resp.Ca})),
	}
	return nil
}
