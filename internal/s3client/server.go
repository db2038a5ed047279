package s3client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// Options of @source and @sink.
const (
	optionEndpoint       = "endpoint"
	optionRegion         = "region"
	optionPathStyle      = "path_style"
	optionCredentials    = "credentials"
	optionCredentialsURL = "credentials_url"
	optionRole           = "role_arn"
	optionAudience       = "audience"
	optionKMSKey         = "kms_key"
	optionRequesterPays  = "requester_pays"
)

// OptionNames lists the options that ParseServer reads, for messages.
const OptionNames = "endpoint, region, path_style, credentials, credentials_url, role_arn, audience, kms_key, requester_pays, allow_http"

// IsOption reports whether ParseServer reads an option.
func IsOption(name string) bool { return slices.Contains(strings.Split(OptionNames, ", "), name) }

// Server says where and how requests are sent.
type Server struct {
	endpoint           string // a URL, or empty for Amazon S3
	region             string
	pathStyle          bool // the bucket is in the URL's path, not in the host name
	identity           identity
	requesterPays      bool
	allowsHTTP         bool
	encryption, kmsKey string // see Grant
}

// ParseServer parses an endpoint's options. Missing options come from the user's environment. bucket is for messages.
func ParseServer(ctx context.Context, options map[string]string, bucket string) (p Server, err error) {
	p = Server{endpoint: options[optionEndpoint], region: options[optionRegion], kmsKey: options[optionKMSKey]}
	if err := p.applyDefaults(ctx, bucket); err != nil {
		return Server{}, err
	}
	if p.kmsKey != "" {
		p.encryption = string(types.ServerSideEncryptionAwsKms)
	}
	// Default to path-style URLs for a custom endpoint, because servers other than Amazon's rarely have a host name
	// for each bucket.
	if p.pathStyle, err = parseFlag(options, optionPathStyle, p.endpoint != ""); err != nil {
		return Server{}, err
	}
	if p.requesterPays, err = parseFlag(options, optionRequesterPays, false); err != nil {
		return Server{}, err
	}
	if p.allowsHTTP, err = parseFlag(options, trust.OptionAllowHTTP, false); err != nil {
		return Server{}, err
	}
	if p.identity, err = parseIdentity(ctx, options, &p); err != nil {
		return Server{}, err
	}
	if p.identity.kind == anonymous && (p.requesterPays || p.kmsKey != "") {
		return Server{}, connector.InvalidField(optionCredentials, "remove this option", "requester_pays= and kms_key= need signed requests")
	}
	return p, nil
}

func parseFlag(options map[string]string, name string, fallback bool) (bool, error) {
	value, err := strconv.ParseBool(cmp.Or(options[name], strconv.FormatBool(fallback)))
	if err != nil {
		return false, connector.InvalidField(name, "use true or false", "%q is not a boolean", options[name])
	}
	return value, nil
}

// Options returns the options from which ParseServer gets the same server in any environment.
func (p *Server) Options() map[string]string {
	options := map[string]string{
		optionEndpoint: p.endpoint, optionRegion: p.region, optionPathStyle: strconv.FormatBool(p.pathStyle), optionKMSKey: p.kmsKey,
		optionCredentials: p.identity.kind, optionCredentialsURL: p.identity.url, optionRole: p.identity.role, optionAudience: p.identity.audience,
	}
	if p.requesterPays {
		options[optionRequesterPays] = "true"
	}
	if p.allowsHTTP {
		options[trust.OptionAllowHTTP] = "true"
	}
	maps.DeleteFunc(options, func(_, value string) bool { return value == "" })
	return options
}

// Audience returns connector.Facts.Audience.
func (p *Server) Audience() string { return p.identity.audience }

// applyDefaults fills in a missing endpoint and region from the user's AWS configuration.
func (p *Server) applyDefaults(ctx context.Context, bucket string) error {
	if p.endpoint == "" || p.region == "" {
		cfg, err := loadSettings(ctx)
		if err != nil {
			return err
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
	return checkURL(optionEndpoint, p.endpoint, "the endpoint")
}

// Hosts returns the addresses that a client of the bucket connects to.
func (p *Server) Hosts(ctx context.Context, bucket string) ([]string, error) {
	params := s3.EndpointParameters{Bucket: &bucket, Region: &p.region, ForcePathStyle: &p.pathStyle}
	if p.endpoint != "" {
		params.Endpoint = &p.endpoint
	}
	resolved, err := s3.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, params.WithDefaults())
	if err != nil {
		return nil, &connector.Error{Err: fmt.Errorf("resolve the endpoint for bucket %s: %w", bucket, err), Hint: "check the bucket name and the region", Field: "uri", Permanent: true}
	}
	hosts := []string{addressOf(&resolved.URI)}
	if p.identity.url == "" {
		return hosts, nil
	}
	issuer, err := url.Parse(p.identity.url)
	if err != nil {
		return nil, err
	}
	return slices.Compact(append(hosts, addressOf(issuer))), nil
}

func addressOf(u *url.URL) string {
	if u.Scheme == "http" {
		return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "80"))
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
}
