package notices

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// signatureHeader has the HMAC-SHA256 of the body under the herd's secret, as "sha256=" and hexadecimal digits.
const signatureHeader = "Runink-Signature"

const (
	answerTimeout = 10 * time.Second
	maxAnswer     = 1 << 10 // bytes of an answer that are shown
)

// body is what a receiver gets. docs/operate/observe.md describes it.
type body struct {
	Notice
	Link string `json:"link,omitempty"`
}

// answer is what a receiver said.
type answer struct {
	status int
	text   string
}

func (a answer) taken() bool { return a.status/100 == 2 }

// refusal says why an answer leaves the notice owed.
func (a answer) refusal() error {
	if a.status/100 == 3 {
		return errs.E(errs.Conflict, "send notice", "the receiver answered %d, and redirects are not followed", a.status).
			WithHint("set the address that it leads to")
	}
	return errs.E(errs.Conflict, "send notice", "the receiver answered %d %s", a.status, http.StatusText(a.status))
}

// receiver checks the URL of a webhook and returns its host and port.
func receiver(webhook string) (u *url.URL, address string, err error) {
	bad := func(format string, args ...any) error {
		return errs.E(errs.Invalid, "set notices", format, args...).WithField("webhook").
			WithHint("give a URL such as https://hooks.example.com/runink")
	}
	u, err = url.Parse(webhook)
	switch {
	case err != nil:
		return nil, "", bad("the webhook is no URL") // the error would quote it
	case u.Hostname() == "" || u.User != nil || u.Fragment != "":
		return nil, "", bad("the webhook has no host, or a user or fragment")
	case u.Scheme == "https":
		address = net.JoinHostPort(u.Hostname(), defaultPort(u, "443"))
	case u.Scheme == "http" && loopback(u.Hostname()):
		address = net.JoinHostPort(u.Hostname(), defaultPort(u, "80"))
	default:
		return nil, "", bad("the webhook is not https")
	}
	return u, address, nil
}

func defaultPort(u *url.URL, port string) string {
	if p := u.Port(); p != "" {
		return p
	}
	return port
}

func loopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return err == nil && a.IsLoopback()
}

// send sends a notice to a herd's receiver.
func (m *Manager) send(ctx context.Context, v barn.View, s *Settings, n Notice) (answer, error) {
	if len(s.Mail) > 0 {
		return answer{status: 250}, m.mail(ctx, v, s, n)
	}
	return m.post(ctx, v, s, n)
}

// post sends a notice to a herd's webhook.
func (m *Manager) post(ctx context.Context, v barn.View, s *Settings, n Notice) (a answer, err error) {
	const op = "send notice"
	u, address, err := receiver(s.Webhook)
	if err != nil {
		return a, err
	}
	data, err := json.Marshal(body{Notice: n, Link: m.cfg.Link(v, n.Run)})
	if err != nil {
		return a, errs.E(errs.Internal, op, "%w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), bytes.NewReader(data))
	if err != nil {
		return a, errs.E(errs.Invalid, op, "the webhook is no URL")
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "runink")
	if s.Secret != "" {
		key, err := m.cfg.Secret(ctx, s.Herd, s.Secret, n.Run)
		if err != nil {
			return a, err
		}
		mac := hmac.New(sha256.New, key)
		mac.Write(data)
		req.Header.Set(signatureHeader, "sha256="+hex.EncodeToString(mac.Sum(nil)))
	}
	roots, err := m.cfg.Roots(s.CA)
	if err != nil {
		return a, err
	}
	dialer, err := m.cfg.Dialer(v, s.Herd, address)
	if err != nil {
		return a, err
	}
	client := http.Client{
		// A proxy of the environment would reach what the allow-list does not have.
		Transport: &http.Transport{
			DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Dial(ctx, address) },
			TLSClientConfig:   &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
			DisableKeepAlives: true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err // without the URL, which may be a secret
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = errs.E(errs.Timeout, op, "the receiver did not answer within %s", answerTimeout)
		}
		return a, err
	}
	defer resp.Body.Close()
	a.status = resp.StatusCode
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	a.text = strings.ToValidUTF8(string(text), "?")
	if a.taken() {
		return a, nil // an answer that breaks off after its status is one
	}
	return a, err
}
