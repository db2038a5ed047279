package bmc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// redfishClient makes the HTTP requests of Redfish.
type redfishClient struct {
	transport *http.Transport // A http.Client would follow a redirect to another host.
	url       *url.URL
	password  string
}

// refusal is an answer with an unexpected status.
type refusal struct {
	request string
	status  int
	text    []byte
}

func (r refusal) Error() string {
	return fmt.Sprintf("the BMC answers %s with status %d: %.400q", r.request, r.status, r.text)
}

// statusOf returns the HTTP status of a refusal, or 0 for other errors.
func statusOf(err error) int {
	r, _ := errors.AsType[refusal](err)
	return r.status
}

func newRedfishClient(u *url.URL, password, fingerprint string) redfishClient {
	// BMCs sign their certificates themselves, so the pin replaces the check of the chain.
	config := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(cs tls.ConnectionState) error {
		has := fmt.Sprintf("%x", sha256.Sum256(cs.PeerCertificates[0].Raw))
		if strings.EqualFold(has, strings.ReplaceAll(strings.TrimPrefix(fingerprint, "sha256:"), ":", "")) {
			return nil
		}
		return errs.E(errs.Invalid, "", "the BMC's certificate is not pinned").WithField("fingerprint").
			WithHint("if the BMC's own page shows the same, repeat `runink node bmc put` with --fingerprint sha256:%s", has)
	}}
	for _, suite := range tls.CipherSuites() {
		config.CipherSuites = append(config.CipherSuites, suite.ID)
	}
	// Older BMCs have only RSA key exchange. Go offers these suites last.
	config.CipherSuites = append(config.CipherSuites, tls.TLS_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_RSA_WITH_AES_256_GCM_SHA384,
		tls.TLS_RSA_WITH_AES_128_CBC_SHA, tls.TLS_RSA_WITH_AES_256_CBC_SHA)
	return redfishClient{transport: &http.Transport{TLSClientConfig: config}, url: u, password: password}
}

func (c redfishClient) close() { c.transport.CloseIdleConnections() }

// get reads a resource into answer, and returns its ETag, which may be empty.
func (c redfishClient) get(ctx context.Context, path string, answer any) (etag string, err error) {
	header, text, err := c.call(ctx, http.MethodGet, path, "", nil)
	if err != nil {
		return "", err
	}
	var tagged struct {
		ETag string `json:"@odata.etag"`
	}
	if err := cmp.Or(json.Unmarshal(text, answer), json.Unmarshal(text, &tagged)); err != nil {
		return "", errs.E(errs.Invalid, "", "the BMC answers GET %q with %.400q: %w", path, text, err).WithHint("check the address")
	}
	return cmp.Or(header.Get("ETag"), tagged.ETag), nil
}

// patch changes a resource. BMCs disagree on If-Match: some refuse their own weak ETag, and some refuse every ETag.
func (c redfishClient) patch(ctx context.Context, path, etag string, body any) (err error) {
	conditions := []string{"", "*"}
	if strong, weak := strings.CutPrefix(etag, "W/"); weak {
		conditions = []string{etag, strong, "*", ""}
	} else if etag != "" {
		conditions = []string{etag, "*", ""}
	}
	for _, condition := range conditions {
		_, _, err = c.call(ctx, http.MethodPatch, path, condition, body)
		if s := statusOf(err); s != http.StatusPreconditionFailed && s != http.StatusPreconditionRequired {
			break
		}
	}
	return err
}

// call follows redirects within the BMC, and repeats a request while the BMC says that it is busy.
func (c redfishClient) call(ctx context.Context, method, path, ifMatch string, body any) (http.Header, []byte, error) {
	const maxRedirects = 5
	var busy error
	for redirects := 0; ; {
		resp, text, err := c.roundTrip(ctx, method, path, ifMatch, body)
		if err != nil && ctx.Err() != nil && busy != nil {
			return nil, nil, busy
		} else if err != nil {
			return nil, nil, err
		}
		refused := refusal{fmt.Sprintf("%s %q", method, path), resp.StatusCode, text}
		switch resp.StatusCode {
		case http.StatusUnauthorized, http.StatusForbidden:
			return nil, nil, errs.E(errs.Denied, "", "the BMC refuses user %s", c.url.User.Username()).
				WithHint("check the password, and that the user has the role Operator")
		case http.StatusMovedPermanently, http.StatusFound, http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
			to, err := resp.Location()
			if redirects++; err != nil || redirects > maxRedirects || !strings.EqualFold(to.Hostname(), c.url.Hostname()) {
				return nil, nil, errs.E(errs.Invalid, "", "the BMC redirects %s to %.200q", refused.request, resp.Header.Get("Location")).
					WithHint("record the address under which the BMC serves Redfish")
			}
			path = to.Path
		case http.StatusServiceUnavailable, http.StatusTooManyRequests:
			if busy = errs.E(errs.Unavailable, "", "%w", refused).WithHint("try again; if the BMC stays busy, reset it"); !pause(ctx) {
				return nil, nil, busy
			}
		default:
			if resp.StatusCode >= 300 {
				return nil, nil, errs.E(errs.Invalid, "", "%w", refused).WithHint("check the address, and read the BMC's log")
			}
			return resp.Header, text, nil
		}
	}
}

func (c redfishClient) roundTrip(ctx context.Context, method, path, ifMatch string, body any) (_ *http.Response, text []byte, err error) {
	if body != nil {
		if text, err = json.Marshal(body); err != nil {
			return nil, nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, (&url.URL{Scheme: "https", Host: c.url.Host, Path: path}).String(), bytes.NewReader(text))
	if err != nil {
		return nil, nil, err
	}
	req.SetBasicAuth(c.url.User.Username(), c.password)
	if req.Header.Set("Accept", "application/json"); body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if ifMatch != "" {
		req.Header.Set("If-Match", ifMatch)
	}
	resp, err := c.transport.RoundTrip(req)
	switch {
	case errors.Is(err, errs.Invalid):
		return nil, nil, err
	case isTLSFailure(err):
		return nil, nil, errs.E(errs.Invalid, "", "the TLS handshake with the BMC failed: %v", err).
			WithHint("switch TLS 1.2 on in the BMC, and have it make a new certificate; or use ipmi://")
	case err != nil:
		return nil, nil, unanswered(err)
	}
	defer resp.Body.Close()
	if text, err = io.ReadAll(io.LimitReader(resp.Body, 1<<20)); err != nil {
		return nil, nil, unanswered(err)
	}
	return resp, text, nil
}

// isTLSFailure recognizes an alert of the peer, and the errors of crypto/tls, which have no type.
func isTLSFailure(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op == "remote error"
	}
	return err != nil && strings.HasPrefix(err.Error(), "tls: ")
}
