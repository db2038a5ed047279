package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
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

// store is the connector. It keeps the client of the last endpoint, and so its connections.
type store struct {
	mu     sync.Mutex
	client *s3.Client
	place  place
	last   connector.Endpoint
}

// open returns the client for an endpoint, and where its objects are.
func (s *store) open(ctx context.Context, e connector.Endpoint) (*s3.Client, place, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client != nil && s.last.URI == e.URI && s.last.Auth == e.Auth && maps.Equal(s.last.Options, e.Options) {
		return s.client, s.place, nil
	}
	p, err := locate(ctx, e)
	if err != nil {
		return nil, place{}, err
	}
	c, err := newClient(ctx, p, e.Auth)
	if err != nil {
		return nil, place{}, err
	}
	s.client, s.place, s.last = c, p, e
	return c, p, nil
}

// attempts is how often a request is made. The SDK's pauses double: a server that restarts gets about 6 seconds,
// one that asks for fewer requests about a minute.
const attempts = 9

func newClient(ctx context.Context, p place, auth string) (*s3.Client, error) {
	web := awshttp.NewBuildableClient().WithTransportOptions(configure)
	cfg, err := config.LoadDefaultConfig(ctx, config.WithHTTPClient(web))
	if err != nil {
		return nil, errConfig(err)
	}
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return nil, err
	}
	if secret.Certificates() && strings.HasPrefix(p.endpoint, "http:") {
		return nil, trust.Unused("write the endpoint with https://")
	}
	if withBundle, ok := cfg.HTTPClient.(*awshttp.BuildableClient); ok { // that of AWS_CA_BUNDLE
		web = withBundle
	}
	keys, err := keysOf(secret.Credentials)
	if err != nil {
		return nil, err
	}
	if keys == nil {
		keys = usersOwn{cfg.Credentials}
	}
	o := s3.Options{
		Region:       p.region,
		UsePathStyle: p.pathStyle,
		Credentials:  keys,
		HTTPClient:   web.WithTransportOptions(func(t *http.Transport) { t.TLSClientConfig = secret.Over(t.TLSClientConfig) }),
		Retryer: retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.RateLimiter = attempts, ratelimit.None
			o.Retryables = append([]retry.IsErrorRetryable{retry.IsErrorRetryableFunc(refused)}, o.Retryables...)
		}),
		// Uploads have Content-MD5: many servers do not know the checksums that follow a body.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired,
		// A part of an object has no checksum to compare with.
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
	}
	if p.endpoint != "" {
		o.BaseEndpoint = &p.endpoint
		o.APIOptions = append(o.APIOptions, unsignedEncoding)
	}
	return s3.New(o), nil
}

// unsignedEncoding keeps Accept-Encoding out of the signature: the front end of Google Cloud Storage rewrites that header.
func unsignedEncoding(stack *middleware.Stack) error {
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

// refused stops the attempts at a connection that will never be allowed, or to a server that is not trusted.
func refused(err error) aws.Ternary {
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
		return aws.FalseTernary
	}
	if trust.Hint(err) != "" {
		return aws.FalseTernary
	}
	return aws.UnknownTernary
}

// keysOf returns the credentials in a secret: KEY:SECRET, or JSON as AWS's credential_process prints it.
// Without a secret it returns nil: they are where the user's AWS programs have them.
func keysOf(auth string) (aws.CredentialsProvider, error) {
	const forms = `write KEY:SECRET into it, or JSON with "AccessKeyId" and "SecretAccessKey"`
	switch {
	case auth == "" && os.Getenv(connector.EgressEnv) != "":
		return nil, connector.Invalid(`put them into a secret, and name it with @secret("PATH", as="auth")`, "there are no credentials for S3")
	case auth == "":
		return nil, nil
	case !strings.HasPrefix(auth, "{"):
		key, secret, ok := strings.Cut(auth, ":")
		if !ok || key == "" || secret == "" {
			return nil, connector.Invalid(forms, "the secret for S3 has another form")
		}
		return credentials.NewStaticCredentialsProvider(key, secret, ""), nil
	}
	var keys struct{ AccessKeyID, SecretAccessKey, SessionToken string }
	// The error of package json could quote the secret.
	if json.Unmarshal([]byte(auth), &keys) != nil || keys.AccessKeyID == "" || keys.SecretAccessKey == "" {
		return nil, connector.Invalid(forms, "the secret for S3 has another form")
	}
	return credentials.NewStaticCredentialsProvider(keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken), nil
}

// usersOwn are the credentials that the SDK finds.
type usersOwn struct{ aws.CredentialsProvider }

// Retrieve implements aws.CredentialsProvider.
func (u usersOwn) Retrieve(ctx context.Context) (aws.Credentials, error) {
	c, err := u.CredentialsProvider.Retrieve(ctx)
	if err != nil {
		err = &connector.Error{
			Err: fmt.Errorf("there are no credentials for S3: %w", err), Permanent: true,
			Hint: `set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a secret with @secret("PATH", as="auth")`,
		}
	}
	return c, err
}

func configure(t *http.Transport) {
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := connector.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return connector.Patient(c, patience), nil
	}
	t.MaxIdleConnsPerHost = together
	t.DisableCompression = true // an object is read as it is
}

// patience is how long a server may neither take nor send a byte.
const patience = 2 * time.Minute
