package s3client

import (
	"cmp"
	"context"
	"maps"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/sdk/connector/trust"
)

// Grant is what a table's catalog says about the access to some of its files. All fields are optional.
type Grant struct {
	// ID is the same for grants that can share a client.
	ID                          string
	Endpoint, Region, PathStyle string
	// Encryption is the value of the header x-amz-server-side-encryption.
	Encryption, KMSKey string
	// Keys returns the newest credentials. It is called again before they expire, and if the server rejects them.
	Keys func(context.Context) (aws.Credentials, error)
	// Missing is the error if there are no Keys, and the user has no credentials either.
	Missing error
}

// NamesCredentials reports whether an endpoint's options or secret have credentials for S3. They precede Grant.Keys.
func NamesCredentials(options map[string]string, auth string) (bool, error) {
	secret, err := trust.ParseSecret(auth)
	return options[optionCredentials] != "" || secret.Credentials != "", err
}

// NewGranted is like ParseServer followed by New, but a grant completes the options and the secret.
func NewGranted(ctx context.Context, options map[string]string, bucket, auth string, g Grant) (*s3.Client, error) {
	completed := map[string]string{}
	maps.Copy(completed, options)
	if options[optionEndpoint] == "" && g.Endpoint != "" {
		cfg, err := loadSettings(ctx)
		if err != nil {
			return nil, err
		}
		// The user's own keys belong to the user's own server.
		if g.Keys != nil || s3.NewFromConfig(cfg).Options().BaseEndpoint == nil {
			completed[optionEndpoint], completed[optionPathStyle] = g.Endpoint, g.PathStyle
		}
	}
	completed[optionRegion] = cmp.Or(options[optionRegion], g.Region)
	p, err := ParseServer(ctx, completed, bucket)
	if err != nil {
		return nil, err
	}
	if p.encryption == "" {
		p.encryption, p.kmsKey = g.Encryption, g.KMSKey
	}
	return newClient(ctx, p, auth, g)
}
