package rotate

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

// Secrets replaces the key that encrypts secrets, and passes the new recovery key to deliver. Until deliver has
// succeeded, another call returns the same key and does not start a new rotation.
func (r *Rotator) Secrets(ctx context.Context, deliver func(*v1.RotateSecretsResponse) error) error {
	// Save the request ID first. If the response with the recovery key is lost, the retry reuses the ID.
	if r.Context.Rotation == "" {
		r.Context.Rotation = apiclient.NewRequestID()
		if err := r.Config.Save(); err != nil {
			return err
		}
	}
	resp, err := v1.NewClusterServiceClient(r.API).RotateSecrets(ctx, &v1.RotateSecretsRequest{RequestId: r.Context.Rotation})
	if err != nil {
		return err
	}
	if err := deliver(resp); err != nil {
		return err
	}
	r.Context.Rotation = ""
	return r.Config.Save()
}
