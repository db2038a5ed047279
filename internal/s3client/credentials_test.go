package s3client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/sdk/connector"
)

// TestMain makes a local proxy record and refuse each request that is not for loopback.
func TestMain(m *testing.M) {
	var strayed atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		strayed.Store(true)
		fmt.Fprintln(os.Stderr, "refused a request for", r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	must(0, errors.Join(os.Setenv("HTTP_PROXY", proxy.URL), os.Setenv("HTTPS_PROXY", proxy.URL), os.Setenv("NO_PROXY", "localhost")))
	code := m.Run()
	proxy.Close()
	if strayed.Load() {
		code = 1
	}
	os.Exit(code)
}

// isolate hides the user's AWS settings, and disables instance metadata.
func isolate(t *testing.T) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "config"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "credentials"))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// optionsOf parses text such as "a=1 b=2", in whose values URL stands for url.
func optionsOf(text, url string) map[string]string {
	options := map[string]string{}
	for option := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(option, "=")
		options[name] = strings.ReplaceAll(value, "URL", url)
	}
	return options
}

// cloud is a mock of S3 and of the services that issue its credentials. S3 accepts only the newest key.
type cloud struct {
	url    string
	mu     sync.Mutex
	key    int
	token  string // the identity token that the issuers accept
	issued int
	denies bool
	stored string
}

func startCloud(t *testing.T) *cloud {
	c := &cloud{token: "first"}
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)
	c.url = server.URL
	return c
}

func (c *cloud) locked(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *cloud) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	expiry := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	switch path := r.URL.Path; {
	case path == "/latest/api/token":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
		fmt.Fprint(w, "session")
	case strings.HasSuffix(path, "/security-credentials/"):
		fmt.Fprint(w, "role")
	case strings.HasSuffix(path, "/security-credentials/role"), path == "/container" && r.Header.Get("Authorization") == c.token:
		c.issued++
		fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":"key%d","SecretAccessKey":"s","Token":"t","Expiration":%q}`, c.key, expiry)
	case path == "/" && r.FormValue("WebIdentityToken") == c.token:
		c.issued++
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>key%d</AccessKeyId>
			<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, c.key, expiry)
	case path == "/" || path == "/container" || c.denies:
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	case !strings.Contains(r.Header.Get("Authorization"), fmt.Sprintf("=key%d/", c.key)):
		http.Error(w, "<Error><Code>ExpiredToken</Code></Error>", http.StatusBadRequest)
	case r.Method == http.MethodPut:
		c.stored = string(must(io.ReadAll(r.Body)))
	}
}

func connect(ctx context.Context, options map[string]string, auth string) (*s3.Client, error) {
	server, err := ParseServer(ctx, options, "b")
	if err != nil {
		return nil, err
	}
	return New(ctx, server, auth)
}

func head(ctx context.Context, c *s3.Client) error {
	_, err := c.HeadObject(ctx, &s3.HeadObjectInput{Bucket: aws.String("b"), Key: aws.String("k")})
	return Explain(err, "look up")
}

func wantRefusal(t *testing.T, err error, want string) {
	t.Helper()
	if e, ok := errors.AsType[*connector.Error](err); !ok || !e.Permanent || e.Hint == "" || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want a permanent one with a hint and %q", err, want)
	}
}

func TestRejectedCredentialsAreRenewed(t *testing.T) {
	const role = "arn:aws:iam::123456789012:role/etl"
	for name, c := range map[string]struct{ options, environment string }{
		"web identity":            {"credentials=web_identity role_arn=" + role, "AWS_WEB_IDENTITY_TOKEN_FILE=FILE"},
		"container":               {"credentials=container credentials_url=URL/container", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=FILE"},
		"instance":                {"credentials=instance credentials_url=URL", ""},
		"the user's web identity": {"", "AWS_REGION=x AWS_ENDPOINT_URL_STS=URL AWS_WEB_IDENTITY_TOKEN_FILE=FILE AWS_ROLE_ARN=" + role},
		"the user's container":    {"", "AWS_CONTAINER_CREDENTIALS_FULL_URI=URL/container AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=FILE"},
		"the user's instance":     {"", "AWS_EC2_METADATA_SERVICE_ENDPOINT=URL AWS_EC2_METADATA_DISABLED="},
	} {
		t.Run(name, func(t *testing.T) {
			isolate(t)
			ctx, cloud, file := t.Context(), startCloud(t), filepath.Join(t.TempDir(), "token")
			for name, value := range optionsOf(c.environment, cloud.url) {
				t.Setenv(name, strings.ReplaceAll(value, "FILE", file))
			}
			client := must(connect(ctx, optionsOf("endpoint=URL "+c.options, cloud.url), ""))
			rotate := func(token string) {
				must(0, os.WriteFile(file, []byte(token), 0o600))
				cloud.locked(func() { cloud.key, cloud.token = cloud.key+1, token })
			}
			for _, token := range []string{"first", "second"} {
				rotate(token)
				if err := errors.Join(head(ctx, client), head(ctx, client)); err != nil {
					t.Fatal(err)
				}
			}
			rotate("third")
			must(client.PutObject(ctx, &s3.PutObjectInput{Bucket: aws.String("b"), Key: aws.String("k"), Body: strings.NewReader("rows")}))
			cloud.locked(func() { cloud.denies = true })
			for range 3 { // A lack of permission costs only one renewal.
				wantRefusal(t, head(ctx, client), "Forbidden")
			}
			cloud.locked(func() {
				if cloud.stored != "rows" || cloud.issued != 4 {
					t.Errorf("stored %q with %d sets of credentials, want rows and 4", cloud.stored, cloud.issued)
				}
			})
		})
	}
}

func TestCredentialsAreRenewedBeforeTheyExpire(t *testing.T) {
	for _, lifetime := range []time.Duration{time.Minute, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			fetched, outage := 0, error(nil)
			r := &renewing{fetch: func(context.Context) (aws.Credentials, error) {
				fetched++
				return aws.Credentials{AccessKeyID: "k", SecretAccessKey: "s", CanExpire: true, Expires: time.Now().Add(lifetime)}, outage
			}}
			var last aws.Credentials
			for range 100 {
				time.Sleep(lifetime / 20)
				if last = must(r.Retrieve(t.Context())); time.Until(last.Expires) < lifetime/20 {
					t.Fatalf("the credentials expire in %s", time.Until(last.Expires))
				}
			}
			if fetched > 11 {
				t.Errorf("five lifetimes took %d renewals", fetched)
			}
			outage = errors.New("unavailable")
			time.Sleep(time.Until(last.Expires) - time.Second)
			must(r.Retrieve(t.Context()))
			time.Sleep(2 * time.Second)
			if _, err := r.Retrieve(t.Context()); !errors.Is(err, outage) {
				t.Errorf("expired credentials gave the error %v", err)
			}
		})
	}
}

// The variable that isolate sets stays in force, so that a fault here sends no request. The SDK would then report that
// variable, and not errNoCredentials.
func TestInstanceMetadataIsNotADefault(t *testing.T) {
	isolate(t)
	cloud := startCloud(t)
	t.Setenv("AWS_DEFAULTS_MODE", "auto")
	if cfg := must(loadSettings(t.Context())); cfg.DefaultsMode == aws.DefaultsModeAuto {
		t.Error("the mode auto is in force")
	}
	err := head(t.Context(), must(connect(t.Context(), optionsOf("endpoint=URL", cloud.url), "")))
	if err == nil || err.Error() != "look up: "+errNoCredentials.Error() {
		t.Errorf("got the error %v", err)
	}
}

func TestIdentityOptions(t *testing.T) {
	isolate(t)
	cloud := startCloud(t)
	const token = `{"IdentityToken":"first"}`
	for _, c := range []struct{ options, secret, want string }{
		{"credentials=container credentials_url=URL/container", token, ""},
		{"credentials=web_identity role_arn=r", token, ""},
		{"credentials=web_identity role_arn=r", `{"IdentityToken":"wrong"}`, "get credentials for S3"},
		{"credentials=container credentials_url=URL/container", "", "get credentials for S3"},
		{"credentials=web_identity role_arn=r", "", "needs a token"},
		{"credentials=web_identity", token, "needs a role"},
		{"credentials=container", token, "endpoint is unknown"},
		{"credentials=container credentials_url=localhost", token, "not a valid server URL"},
		{"credentials=anonymous", "key:secret", "the secret has keys"},
		{"credentials=anonymous requester_pays=true", "", "need signed requests"},
		{"credentials=key:secret", "", "invalid value"},
		{"credentials_url=URL", "", "applies only"},
		{"role_arn=r", "", "applies only"},
		{"audience=sts", "", "applies only"},
		{"credentials=web_identity role_arn=r audience=sts", token, ""},
		{"credentials=web_identity role_arn=r audience=sts", "", "needs a token"},
		{"requester_pays=yes", "", "not a boolean"},
		{"credentials=web_identity role_arn=r credentials_url=http://sts.invalid", "", "would be sent to sts.invalid without TLS"},
		{"credentials=web_identity role_arn=r credentials_url=http://sts.invalid allow_http=true", "", "needs a token"},
		{"", token, "which nothing uses"},
	} {
		client, err := connect(t.Context(), optionsOf("endpoint=URL "+c.options, cloud.url), c.secret)
		if err == nil {
			err = head(t.Context(), client)
		}
		if err != nil || c.want != "" {
			wantRefusal(t, err, c.want)
		}
		if err != nil && c.want == "" {
			t.Errorf("%s: %v", c.options, err)
		}
	}

	// A cluster has no environment, and reaches only the planned addresses.
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:2/keys")
	planned := must(ParseServer(t.Context(), optionsOf("endpoint=http://127.0.0.1:1 credentials=container kms_key=k requester_pays=true", ""), "b"))
	isolate(t)
	if again := must(ParseServer(t.Context(), planned.Options(), "b")); again != planned {
		t.Errorf("the options of %+v give %+v", planned, again)
	}
	if hosts := must(planned.Hosts(t.Context(), "b")); !slices.Equal(hosts, []string{"127.0.0.1:1", "127.0.0.1:2"}) {
		t.Errorf("hosts = %v", hosts)
	}
}
