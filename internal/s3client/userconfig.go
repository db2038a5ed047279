package s3client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"

	"github.com/runink/runink/sdk/connector"
)

// loadSettings reads the user's AWS configuration, except for the credentials. It contacts no server.
func loadSettings(ctx context.Context) (aws.Config, error) {
	return loadConfig(ctx, config.WithCredentialsProvider(aws.AnonymousCredentials{}))
}

// loadConfig returns a configuration whose clients dial with connector.Dial.
func loadConfig(ctx context.Context, options ...func(*config.LoadOptions) error) (aws.Config, error) {
	client := awshttp.NewBuildableClient().WithTransportOptions(configureTransport)
	cfg, err := config.LoadDefaultConfig(ctx, append(options,
		config.WithHTTPClient(client),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = client }),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // The mode auto asks instance metadata for the region.
	)...)
	if err != nil {
		return cfg, connector.Invalid("check ~/.aws/config and the AWS_* environment variables", "read the AWS configuration: %w", err)
	}
	return cfg, nil
}

// refusedMetadata takes the place of the client for instance metadata.
type refusedMetadata struct{}

var errNoCredentials = errors.New("no credentials for S3")

// GetMetadata implements ec2rolecreds.GetMetadataAPIClient.
func (refusedMetadata) GetMetadata(context.Context, *imds.GetMetadataInput, ...func(*imds.Options)) (*imds.GetMetadataOutput, error) {
	return nil, errNoCredentials
}

// userCredentials returns the credentials of the user's AWS configuration. missing may explain why they are needed.
func userCredentials(ctx context.Context, settings aws.Config, missing error) (aws.CredentialsProvider, error) {
	const hint = `set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or reference a secret with @secret("PATH", as="auth"), or set credentials=`
	if os.Getenv(connector.EgressEnv) != "" {
		return nil, cmp.Or[error](missing, connector.Invalid(`store the credentials in a secret, and reference it with @secret("PATH", as="auth"), or set credentials=`, "%w", errNoCredentials))
	}
	cfg, err := loadConfig(ctx, config.WithEC2RoleCredentialOptions(func(o *ec2rolecreds.Options) {
		if !namesInstanceMetadata(settings) { // The SDK falls back to it if it finds nothing else.
			o.Client = refusedMetadata{}
		}
	}))
	if err != nil {
		return nil, err
	}
	cache := cfg.Credentials.(*aws.CredentialsCache)
	worked := false
	return &renewing{fetch: func(ctx context.Context) (aws.Credentials, error) {
		cache.Invalidate()
		c, err := cache.Retrieve(ctx)
		switch {
		case err == nil:
			worked = true
			return c, nil
		case errors.Is(err, errNoCredentials):
			return c, cmp.Or[error](missing, connector.Invalid(hint, "%w", errNoCredentials))
		case worked:
			return c, explainIssuer(fmt.Errorf("renew the credentials for S3: %w", err))
		}
		return c, connector.Invalid(hint, "%w: %w", errNoCredentials, err)
	}}, nil
}

// namesInstanceMetadata reports whether the user's configuration asks for instance metadata.
func namesInstanceMetadata(cfg aws.Config) bool {
	for _, source := range cfg.ConfigSources {
		first, _ := source.(config.SharedConfig)
		for profile := &first; profile != nil; profile = profile.Source {
			if profile.CredentialSource == "Ec2InstanceMetadata" || profile.EC2IMDSEndpoint != "" {
				return true
			}
		}
	}
	return os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT") != "" || strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "false")
}
