// Package s3client is the S3 client of the connectors. It dials with connector.Dial, takes credentials from a block's
// secret, resumes broken downloads, and adds hints to errors.
package s3client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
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
	httpClient := awshttp.NewBuildableClient().WithTransportOptions(configureTransport)
	cfg, err := config.LoadDefaultConfig(ctx, config.WithHTTPClient(httpClient))
	if err != nil {
		return nil, errConfig(err)
	}
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return nil, err
	}
	if secret.Certificates() && strings.HasPrefix(p.endpoint, "http:") {
		return nil, trust.Unused("use an https:// endpoint")
	}
	if withBundle, ok := cfg.HTTPClient.(*awshttp.BuildableClient); ok { // this client trusts AWS_CA_BUNDLE
		httpClient = withBundle
	}
	keys, err := parseCredentials(secret.Credentials)
	if err != nil {
		return nil, err
	}
	if keys == nil {
		keys = defaultCredentials{cfg.Credentials}
	}
	o := s3.Options{
		Region:       p.region,
		UsePathStyle: p.pathStyle,
		Credentials:  keys,
		HTTPClient:   httpClient.WithTransportOptions(func(t *http.Transport) { t.TLSClientConfig = secret.Over(t.TLSClientConfig) }),
		Retryer: retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.RateLimiter = MaxAttempts, ratelimit.None
			o.Retryables = append([]retry.IsErrorRetryable{retry.IsErrorRetryableFunc(noRetryIfPermanent)}, o.Retryables...)
		}),
		// Uploads use Content-MD5, because many servers do not support trailing checksums.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired,
		// A range of an object has no checksum to validate.
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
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

// noRetryIfPermanent stops the SDK from retrying if the connection is not allowed or the server is not trusted.
func noRetryIfPermanent(err error) aws.Ternary {
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
		return aws.FalseTernary
	}
	if trust.Hint(err) != "" {
		return aws.FalseTernary
	}
	return aws.UnknownTernary
}

// parseCredentials parses a secret, which is either KEY:SECRET or JSON in the AWS credential_process format. Without
// a secret, it returns nil, and the user's default AWS credentials apply.
func parseCredentials(auth string) (aws.CredentialsProvider, error) {
	const formatHint = `set the secret to KEY:SECRET, or to JSON with "AccessKeyId" and "SecretAccessKey"`
	switch {
	case auth == "" && os.Getenv(connector.EgressEnv) != "":
		return nil, connector.Invalid(`store the credentials in a secret, and reference it with @secret("PATH", as="auth")`, "no credentials for S3")
	case auth == "":
		return nil, nil
	case !strings.HasPrefix(auth, "{"):
		key, secret, ok := strings.Cut(auth, ":")
		if !ok || key == "" || secret == "" {
			return nil, connector.Invalid(formatHint, "the secret for S3 has an invalid format")
		}
		return credentials.NewStaticCredentialsProvider(key, secret, ""), nil
	}
	var keys struct{ AccessKeyID, SecretAccessKey, SessionToken string }
	// The error from package json could quote the secret.
	if json.Unmarshal([]byte(auth), &keys) != nil || keys.AccessKeyID == "" || keys.SecretAccessKey == "" {
		return nil, connector.Invalid(formatHint, "the secret for S3 has an invalid format")
	}
	return credentials.NewStaticCredentialsProvider(keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken), nil
}

// defaultCredentials wraps the SDK's default credential chain, to add a hint to its errors.
type defaultCredentials struct{ aws.CredentialsProvider }

// Retrieve implements aws.CredentialsProvider.
func (u defaultCredentials) Retrieve(ctx context.Context) (aws.Credentials, error) {
	c, err := u.CredentialsProvider.Retrieve(ctx)
	if err != nil {
		err = &connector.Error{
			Err: fmt.Errorf("no credentials for S3: %w", err), Permanent: true,
			Hint: `set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or reference a secret with @secret("PATH", as="auth")`,
		}
	}
	return c, err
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
