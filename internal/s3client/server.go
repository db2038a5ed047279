package s3client

import (
	"context"
	"fmt"
	"net/url"
	"strconv"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/sdk/connector"
)

// Options of @source and @sink.
const (
	optionEndpoint  = "endpoint"
	optionRegion    = "region"
	optionPathStyle = "path_style"
)

// IsOption reports whether ParseServer reads an option.
func IsOption(name string) bool {
	return name == optionEndpoint || name == optionRegion || name == optionPathStyle
}

// Server says where requests are sent.
type Server struct {
	endpoint  string // a URL, or empty for Amazon S3
	region    string
	pathStyle bool // the bucket is in the URL's path, not in the host name
}

// ParseServer parses an endpoint's options. Missing options come from the user's environment. bucket is for messages.
func ParseServer(ctx context.Context, options map[string]string, bucket string) (Server, error) {
	p := Server{endpoint: options[optionEndpoint], region: options[optionRegion]}
	if err := p.applyDefaults(ctx, bucket); err != nil {
		return Server{}, err
	}
	// Default to path-style URLs for a custom endpoint, because servers other than Amazon's rarely have a host name
	// for each bucket.
	p.pathStyle = p.endpoint != ""
	if text := options[optionPathStyle]; text != "" {
		pathStyle, err := strconv.ParseBool(text)
		if err != nil {
			return Server{}, connector.InvalidField(optionPathStyle, "use true or false", "%q is not a boolean", text)
		}
		p.pathStyle = pathStyle
	}
	return p, nil
}

// Options returns the options from which ParseServer gets the same server in any environment.
func (p *Server) Options() map[string]string {
	options := map[string]string{optionRegion: p.region, optionPathStyle: strconv.FormatBool(p.pathStyle)}
	if p.endpoint != "" {
		options[optionEndpoint] = p.endpoint
	}
	return options
}

// applyDefaults fills in a missing endpoint and region from the user's AWS configuration.
func (p *Server) applyDefaults(ctx context.Context, bucket string) error {
	if p.endpoint == "" || p.region == "" {
		cfg, err := config.LoadDefaultConfig(ctx)
		if err != nil {
			return errConfig(err)
		}
		defaults := s3.NewFromConfig(cfg).Options()
		if p.endpoint == "" {
			p.endpoint = aws.ToString(defaults.BaseEndpoint)
		}
		if p.region == "" {
			p.region = defaults.Region
		}
	}
	if p.region == "" {
		if p.endpoint == "" {
			return connector.InvalidField(optionRegion, `add an option such as region="eu-central-1", or set AWS_REGION`, "the region of bucket %s is unknown", bucket)
		}
		p.region = "us-east-1" // signatures require a region, and non-Amazon servers accept this one
	}
	if p.endpoint == "" {
		return nil
	}
	u, err := url.Parse(p.endpoint)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return connector.InvalidField(optionEndpoint, "use the form https://HOST:PORT", "the endpoint is not a valid server URL")
	case u.User != nil:
		return connector.InvalidField(optionEndpoint, `store the keys in a secret, and reference it with @secret("PATH", as="auth")`, "the endpoint contains credentials")
	}
	return nil
}

func errConfig(err error) error {
	return &connector.Error{Err: fmt.Errorf("read the AWS configuration: %w", err), Hint: "check ~/.aws/config and the AWS_* environment variables", Permanent: true}
}

// Host returns the address that requests for the bucket are sent to.
func (p *Server) Host(ctx context.Context, bucket string) (string, error) {
	params := s3.EndpointParameters{Bucket: &bucket, Region: &p.region, ForcePathStyle: &p.pathStyle}
	if p.endpoint != "" {
		params.Endpoint = &p.endpoint
	}
	resolved, err := s3.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, params.WithDefaults())
	if err != nil {
		return "", &connector.Error{Err: fmt.Errorf("resolve the endpoint for bucket %s: %w", bucket, err), Hint: "check the bucket name and the region", Field: "uri", Permanent: true}
	}
	if resolved.URI.Port() != "" {
		return resolved.URI.Host, nil
	}
	if resolved.URI.Scheme == "http" {
		return resolved.URI.Host + ":80", nil
	}
	return resolved.URI.Host + ":443", nil
}
