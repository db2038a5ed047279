package apiclient

import (
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"fmt"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// CheckNode asks the leader what it knows of this worker's key. See v1.CheckNodeRequest for machine and uuid.
func (o JoinOptions) CheckNode(ctx context.Context, machine, uuid string) (*v1.CheckNodeResponse, error) {
	chain, err := o.NodeDir.Chain()
	if err != nil {
		return nil, err
	}
	key, err := o.NodeDir.Key()
	if err != nil {
		return nil, err
	}
	req := &v1.CheckNodeRequest{Chain: pki.DER(chain), Machine: machine, Uuid: uuid}
	digest := sha256.Sum256(signedPart(req))
	if req.Signature, err = ecdsa.SignASN1(rand.Reader, key, digest[:]); err != nil {
		return nil, err
	}
	c, err := o.client(pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts, Now: o.certificateTime})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return v1.NewMachineServiceClient(c).CheckNode(ctx, req)
}

// VerifyCheckNode checks that the holder of leaf has made the request. A worker shows its certificate to anyone.
func VerifyCheckNode(req *v1.CheckNodeRequest, leaf *x509.Certificate) error {
	if err := leaf.CheckSignature(x509.ECDSAWithSHA256, signedPart(req), req.GetSignature()); err != nil {
		return errs.E(errs.Denied, "check node", "%w", err).WithField("signature")
	}
	return nil
}

func signedPart(req *v1.CheckNodeRequest) []byte {
	return fmt.Appendf(nil, "%s %q %q", v1.MachineService_CheckNode_FullMethodName, req.GetMachine(), req.GetUuid())
}
