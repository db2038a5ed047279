package s3client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// Values of credentials=.
const (
	anonymous   = "anonymous"
	webIdentity = "web_identity"
	container   = "container"
	instance    = "instance"
)

const instanceMetadataURL = "http://169.254.169.254"

// identity says where credentials come from. The zero value means the secret, or else the user's AWS configuration.
type identity struct {
	kind string
	url  string // of the service that issues the credentials
	role string
	// audience is set if a cluster issues the token.
	audience string
}

// parseIdentity completes the options from the user's environment, because a cluster must know the service's address.
func parseIdentity(ctx context.Context, options map[string]string, p *Server) (id identity, err error) {
	id = identity{options[optionCredentials], options[optionCredentialsURL], options[optionRole], options[optionAudience]}
	switch kinds := []string{anonymous, webIdentity, container, instance}; {
	case id.kind != "" && !slices.Contains(kinds, id.kind):
		// The value may be a key that was meant for a secret, so it is not quoted.
		return id, connector.InvalidField(optionCredentials, "use "+strings.Join(kinds, " or ")+`, or reference keys with @secret("PATH", as="auth")`, "credentials= has an invalid value")
	case id.role != "" && id.kind != webIdentity:
		return id, connector.InvalidField(optionRole, "set credentials=web_identity, or remove this option", "role_arn= applies only to a web identity")
	case id.audience != "" && id.kind != webIdentity:
		return id, connector.InvalidField(optionAudience, "set credentials=web_identity, or remove this option", "audience= applies only to a web identity")
	case id.url != "" && (id.kind == "" || id.kind == anonymous):
		return id, connector.InvalidField(optionCredentialsURL, "set credentials= to web_identity, container or instance", "credentials_url= applies only to credentials that a service issues")
	}
	switch id.kind {
	case webIdentity:
		if id.role = cmp.Or(id.role, os.Getenv("AWS_ROLE_ARN")); id.role == "" {
			return id, connector.InvalidField(optionCredentials, "add role_arn=, or set AWS_ROLE_ARN", "a web identity needs a role")
		}
		// MinIO and Ceph serve STS at the address of S3.
		if id.url = cmp.Or(id.url, os.Getenv("AWS_ENDPOINT_URL_STS"), p.endpoint); id.url == "" {
			resolved, err := sts.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, sts.EndpointParameters{Region: &p.region})
			if err != nil {
				return id, connector.InvalidField(optionRegion, "check the region, or add credentials_url=", "resolve the endpoint of STS: %w", err)
			}
			id.url = resolved.URI.String()
		}
	case container:
		if id.url = cmp.Or(id.url, os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")); id.url == "" {
			return id, connector.InvalidField(optionCredentials, "add credentials_url=, or set AWS_CONTAINER_CREDENTIALS_FULL_URI", "the container endpoint is unknown")
		}
	case instance:
		id.url = cmp.Or(id.url, os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), instanceMetadataURL)
	default:
		return id, nil
	}
	if err := checkURL(optionCredentialsURL, id.url, "the address of the credentials"); err != nil || id.kind != webIdentity {
		return id, err // The services of a container and of an instance are on the same machine.
	}
	return id, trust.CheckURL(id.url, options)
}

func checkURL(option, text, subject string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return connector.InvalidField(option, "use the form https://HOST:PORT", "%s is not a valid server URL", subject)
	case u.User != nil:
		return connector.InvalidField(option, `store the keys in a secret, and reference it with @secret("PATH", as="auth")`, "%s contains credentials", subject)
	}
	return nil
}

// keys is the part of a secret that is for S3. Its JSON form extends the AWS credential_process format.
type keys struct {
	AccessKeyID, SecretAccessKey, SessionToken string
	// IdentityToken is what the service that credentials= names gets in exchange for keys.
	IdentityToken string
}

// parseKeys parses KEY:SECRET or JSON.
func parseKeys(text string) (k keys, err error) {
	valid := text == ""
	if strings.HasPrefix(text, "{") {
		// The error from package json could quote the secret.
		valid = json.Unmarshal([]byte(text), &k) == nil && k.IdentityToken != "" && k.AccessKeyID == ""
	} else {
		k.AccessKeyID, k.SecretAccessKey, _ = strings.Cut(text, ":")
	}
	if !valid && (k.AccessKeyID == "" || k.SecretAccessKey == "") {
		return k, connector.Invalid(`set the secret to KEY:SECRET, or to JSON with "AccessKeyId" and "SecretAccessKey"`, "the secret for S3 has an invalid format")
	}
	return k, nil
}

// provider returns the credentials that the options and the secret name, or nil if they name none.
func (id identity) provider(k keys, client aws.HTTPClient, region string) (aws.CredentialsProvider, error) {
	switch {
	case id.kind != "" && k.AccessKeyID != "":
		return nil, connector.InvalidField(optionCredentials, "remove either the keys or this option", "credentials=%s is set, but the secret has keys for S3", id.kind)
	case k.AccessKeyID != "":
		return credentials.NewStaticCredentialsProvider(k.AccessKeyID, k.SecretAccessKey, k.SessionToken), nil
	case k.IdentityToken != "" && id.kind != webIdentity && id.kind != container:
		return nil, connector.Invalid("set credentials= to web_identity or container", `the secret has an "IdentityToken", which nothing uses`)
	}
	var issuer aws.CredentialsProvider
	switch id.kind {
	case "":
		return nil, nil
	case anonymous:
		return aws.AnonymousCredentials{}, nil
	case webIdentity:
		t := token{value: k.IdentityToken, file: os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), fromCluster: id.audience != "" && connector.HasTokens()}
		if t == (token{}) {
			return nil, connector.Invalid(`set AWS_WEB_IDENTITY_TOKEN_FILE, or "IdentityToken" in a secret that is a JSON object; in a cluster, audience= requests a token`, "a web identity needs a token")
		}
		issuer = stscreds.NewWebIdentityRoleProvider(sts.New(sts.Options{Region: region, BaseEndpoint: &id.url, HTTPClient: client}), id.role, t)
	case container:
		t := token{value: cmp.Or(k.IdentityToken, os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN")), file: os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")}
		issuer = endpointcreds.New(id.url, func(o *endpointcreds.Options) { o.HTTPClient, o.AuthorizationTokenProvider = client, t })
	case instance:
		issuer = ec2rolecreds.New(func(o *ec2rolecreds.Options) {
			o.Client = imds.New(imds.Options{Endpoint: id.url, HTTPClient: client, ClientEnableState: imds.ClientEnabled})
		})
	}
	return &renewing{fetch: func(ctx context.Context) (aws.Credentials, error) {
		c, err := issuer.Retrieve(ctx)
		if err != nil {
			err = explainIssuer(fmt.Errorf("get credentials for S3 from %s: %w", id.url, err))
		}
		return c, err
	}}, nil
}

// explainIssuer makes an error permanent if the service has refused the request.
func explainIssuer(err error) error {
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return &connector.Error{Err: err, Hint: e.Hint, Permanent: e.Permanent}
	}
	var response interface{ HTTPStatusCode() int }
	if errors.As(err, &response) && isRefusal(response.HTTPStatusCode()) {
		return connector.Invalid("check the identity token and the role", "%w", err)
	}
	return &connector.Error{Err: err, Hint: "check that the service is running and that credentials_url= is correct"}
}

// token comes from the cluster, or is a fixed value, or else the content of a file. The cluster is asked and the file is
// read for each request, because both replace their tokens.
type token struct {
	fromCluster bool
	value, file string
}

// GetToken implements endpointcreds.AuthTokenProvider.
func (t token) GetToken() (string, error) {
	if t.fromCluster {
		return connector.Token()
	}
	if t.value != "" || t.file == "" {
		return t.value, nil
	}
	text, err := os.ReadFile(t.file)
	if err != nil {
		return "", connector.Invalid("check the AWS_* environment variables", "read the identity token: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// GetIdentityToken implements stscreds.IdentityTokenRetriever.
func (t token) GetIdentityToken() ([]byte, error) {
	text, err := t.GetToken()
	return []byte(text), err
}
