// Package s3client is the S3 client of the connectors. It dials with connector.Dial, finds and renews
// credentials, resumes broken downloads, and adds hints to errors.
package s3client

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// MaxAttempts is the maximum number of attempts per request. The SDK's backoff doubles each time, which gives a
// restarting server about 6 seconds, and a throttling server about a minute.
const MaxAttempts = 9

// MaxConnections is the number of idle connections that a client keeps.
const MaxConnections = 32

// New returns a client for a server. auth is connector.Endpoint.Auth.
func New(ctx context.Context, p Server, auth string) (*s3.Client, error) {
	return newClient(ctx, p, auth, Grant{})
}

// Config returns the region and the credentials that New would use, to sign requests to another service.
func Config(ctx context.Context, p Server, auth string) (aws.Config, error) {
	return p.config(ctx, auth, Grant{})
}

func (p *Server) config(ctx context.Context, auth string, g Grant) (aws.Config, error) {
	user, err := loadSettings(ctx)
	if err != nil {
		return aws.Config{}, err
	}
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return aws.Config{}, err
	}
	if secret.Certificates() && strings.HasPrefix(p.endpoint, "http:") {
		return aws.Config{}, trust.Unused("use an https:// endpoint")
	}
	k, err := parseKeys(secret.Credentials)
	if err != nil {
		return aws.Config{}, err
	}
	withBundle := user.HTTPClient.(*awshttp.BuildableClient) // trusts AWS_CA_BUNDLE
	cfg := aws.Config{Region: p.region, HTTPClient: withBundle.WithTransportOptions(func(t *http.Transport) { t.TLSClientConfig = secret.Over(t.TLSClientConfig) })}
	cfg.Credentials, err = p.identity.provider(k, cfg.HTTPClient, p.region)
	switch {
	case err != nil || cfg.Credentials != nil:
	case g.Keys != nil:
		cfg.Credentials = &renewing{fetch: g.Keys}
	default:
		cfg.Credentials, err = userCredentials(ctx, user, g.Missing)
	}
	return cfg, err
}

func newClient(ctx context.Context, p Server, auth string, g Grant) (*s3.Client, error) {
	cfg, err := p.config(ctx, auth, g)
	if err != nil {
		return nil, err
	}
	o := s3.Options{
		Region:       p.region,
		UsePathStyle: p.pathStyle,
		Credentials:  cfg.Credentials,
		HTTPClient:   cfg.HTTPClient,
		APIOptions:   []func(*middleware.Stack) error{p.applyOptions},
		Retryer: retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.RateLimiter = MaxAttempts, ratelimit.None
			o.Retryables = append([]retry.IsErrorRetryable{retry.IsErrorRetryableFunc(noRetryIfPermanent)}, o.Retryables...)
		}),
		// Uploads use Content-MD5, because many servers do not support trailing checksums.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired,
		// A range of an object has no checksum to validate.
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
	}
	if r, ok := cfg.Credentials.(*renewing); ok {
		o.APIOptions = append(o.APIOptions, r.repeatIfRejected)
	}
	if p.endpoint != "" {
		o.BaseEndpoint = &p.endpoint
		o.APIOptions = append(o.APIOptions, excludeAcceptEncoding)
	}
	return s3.New(o), nil
}

// excludeAcceptEncoding keeps Accept-Encoding out of the signature, because the Google Cloud Storage front end
// rewrites that header.
func excludeAcceptEncoding(stack *middleware.Stack) error {
	const header, signing = "Accept-Encoding", "Signing"
	step := func(id string, change func(http.Header)) middleware.FinalizeMiddleware {
		return middleware.FinalizeMiddlewareFunc(id, func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
			change(in.Request.(*smithyhttp.Request).Header)
			return next.HandleFinalize(ctx, in)
		})
	}
	return errors.Join(
		stack.Finalize.Insert(step("RemoveEncoding", func(h http.Header) { h.Del(header) }), signing, middleware.Before),
		stack.Finalize.Insert(step("RestoreEncoding", func(h http.Header) { h.Set(header, "identity") }), signing, middleware.After),
	)
}

// noRetryIfPermanent stops the SDK from retrying if the connection is not allowed, the server is not trusted, or the
// same credentials would be rejected again.
func noRetryIfPermanent(err error) aws.Ternary {
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
		return aws.FalseTernary
	}
	if trust.Hint(err) != "" || mayRejectCredentials(err) {
		return aws.FalseTernary
	}
	return aws.UnknownTernary
}

func configureTransport(t *http.Transport) {
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := connector.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return connector.Patient(c, idleTimeout), nil
	}
	t.MaxIdleConnsPerHost = MaxConnections
	t.DisableCompression = true // read objects exactly as stored
}

// idleTimeout is how long a connection may go without sending or receiving a byte.
const idleTimeout = 2 * time.Minute
