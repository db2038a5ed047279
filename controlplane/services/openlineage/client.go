package openlineage

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/authorities"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
)

const (
	opSend      = "send OpenLineage event"
	postTimeout = 20 * time.Second
	maxAnswer   = 4 << 10
	// Each read of a secret is an audit record, so the token is kept for this long unless a request fails.
	tokenAge = 10 * time.Minute
)

// client posts events to an endpoint, as far as the herd's allow-list lets it.
type client struct {
	host *service.Host
	to   endpoint

	http      *http.Client // nil between batches, so that a change of the allow-list applies
	tls       *tls.Config
	token     string
	tokenRead time.Time
}

func (c *client) close() {
	if c.http != nil {
		c.http.CloseIdleConnections()
		c.http = nil
	}
}

func (c *client) connect(v barn.View) error {
	if c.tls == nil {
		roots, err := authorities.Pool(c.to.CA)
		if err != nil {
			return err
		}
		c.tls = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	rules, err := identity.Egress(v, c.to.Herd)
	if err != nil {
		return err
	}
	inside, err := service.InsideCluster(v)
	if err != nil {
		return err
	}
	dialer := &egress.Dialer{Herd: c.to.Herd, Hosts: []string{c.to.Address}, Rules: rules, Inside: inside}
	c.http = &http.Client{
		Timeout: postTimeout,
		Transport: &http.Transport{
			DialContext:     func(ctx context.Context, _, address string) (net.Conn, error) { return dialer.Dial(ctx, address) },
			TLSClientConfig: c.tls,
		},
		// A redirect would pass the token on to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return nil
}

func (c *client) authorize(ctx context.Context, req *http.Request, run string) error {
	if c.to.Secret == "" {
		return nil
	}
	if time.Since(c.tokenRead) > tokenAge {
		found, err := c.host.Secrets.Open(ctx, secrets.Read{Node: c.host.Node, Run: run, Herd: c.to.Herd, Paths: []string{c.to.Secret}})
		if err != nil {
			return err
		}
		c.token, c.tokenRead = string(bytes.TrimSpace(found[c.to.Secret])), time.Now()
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	return nil
}

func (c *client) post(ctx context.Context, v barn.View, run, event string) error {
	if c.http == nil {
		if err := c.connect(v); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.to.URL, strings.NewReader(event))
	if err != nil {
		return errs.E(errs.Invalid, opSend, "%w", err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "runink")
	if err := c.authorize(ctx, req, run); err != nil {
		return err
	}
	resp, err := c.http.Do(req)
	if u, ok := errors.AsType[*url.Error](err); ok {
		c.tokenRead = time.Time{}
		return errs.E(errs.Unavailable, opSend, "%w", u.Err).
			WithHint("%s", cmp.Or(errs.HintOf(u.Err), "check that the endpoint is up, that the control nodes can reach it, and that --ca has the root of its certificate"))
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if resp.StatusCode/100 == 2 { // the status alone means success
		return nil
	}
	return errors.Join(c.refused(resp, body), err)
}

func (c *client) refused(resp *http.Response, body []byte) error {
	r := service.RefusalOf("endpoint", resp, body)
	if c.token != "" {
		r.Message = strings.ReplaceAll(r.Message, c.token, "…")
	}
	hint := "check that the URL is the endpoint for events, which usually ends in /api/v1/lineage"
	switch {
	case r.Status == http.StatusUnauthorized || r.Status == http.StatusForbidden:
		c.tokenRead, hint = time.Time{}, "store a valid token in the secret that --secret names"
	case r.Status == http.StatusTooManyRequests || r.Status >= http.StatusInternalServerError:
		hint = "check the endpoint's health and quota"
	}
	return errs.E(errs.Unavailable, opSend, "%w", r).WithHint("%s", hint)
}
