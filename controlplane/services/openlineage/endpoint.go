package openlineage

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/authorities"
)

const opSet = "set the OpenLineage endpoint"

const endpoints barn.Table[endpoint] = "/openlineage/endpoint/" // keyed by herd

// endpoint holds the destination of a herd's events and the delivery progress.
type endpoint struct {
	Herd    string `json:"herd"`
	URL     string `json:"url"`
	Address string `json:"address"` // host:port
	Secret  string `json:"secret,omitempty"`
	CA      string `json:"ca,omitempty"`

	Revision     uint64    `json:"set"`   // log index at which these settings were written
	Index        uint64    `json:"index"` // runs last changed at or before this log index have been delivered
	Delivered    int64     `json:"delivered,omitempty"`
	LastDelivery time.Time `json:"last_delivery,omitzero"`
	Dropped      int64     `json:"dropped,omitempty"`
	DropReason   string    `json:"dropped_why,omitempty"`
}

// setPayload is the payload of cmdSet. An empty URL removes the endpoint.
type setPayload struct {
	endpoint
	History bool `json:"history,omitempty"`
}

// normalize validates the settings and adds the default path to the URL. Its errors never quote the input, which may
// contain credentials.
func (e *endpoint) normalize() error {
	u, err := url.Parse(e.URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return errs.E(errs.Invalid, opSet, "the endpoint is not an http or https URL").WithField("url").WithHint("use a URL such as http://marquez.example.com:5000")
	}
	address, err := netip.ParseAddr(u.Hostname())
	switch loopback := err == nil && address.IsLoopback(); {
	case u.User != nil || u.Fragment != "":
		return errs.E(errs.Invalid, opSet, "the URL must not contain a user or a fragment").WithField("url").WithHint("store the token in a herd secret, and pass the secret's name with --secret")
	case u.Scheme == "http" && (e.CA != "" || e.Secret != "" && !loopback):
		return errs.E(errs.Invalid, opSet, "a token or a certificate authority requires https").WithField("url").WithHint("use the endpoint's https URL")
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/api/v1/lineage"
	}
	e.URL, e.Address = u.String(), net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
	_, err = authorities.Pool(e.CA)
	return err
}

// setEndpoint handles cmdSet. When it replaces an endpoint it keeps the delivery position, so that no events are
// lost when a URL or a token is corrected.
func setEndpoint(tx *barn.Tx, m barn.Meta, s setPayload) (none, error) {
	tx.Audit(map[string]string{"herd": s.Herd, "endpoint": s.Address})
	if err := catalog.RequireHerd(tx, opSet, s.Herd); err != nil {
		return none{}, err
	}
	if s.URL == "" {
		endpoints.Delete(tx, s.Herd)
		return none{}, nil
	}
	if err := s.checkAllowed(tx); err != nil {
		return none{}, err
	}
	old, existed, err := endpoints.Get(tx, s.Herd)
	if err != nil {
		return none{}, err
	}
	s.Revision = m.Index
	switch {
	case s.History:
	case existed:
		s.Index = old.Index
	default:
		s.Index = m.Index
	}
	return none{}, endpoints.Put(tx, s.Herd, s.endpoint)
}

func (e *endpoint) checkAllowed(tx *barn.Tx) error {
	rules, err := identity.Egress(tx, e.Herd)
	if err != nil {
		return err
	}
	if !rules.AllowsAtSubmission(e.Address) {
		return errs.E(errs.Denied, opSet, "herd %s may not connect to %s", e.Herd, e.Address).WithField("url").WithHint("%s", egress.AllowHint(e.Herd, e.Address))
	}
	if e.Secret == "" {
		return nil
	}
	_, ok, err := secrets.Size(tx, e.Herd, e.Secret, secrets.Use{})
	if err == nil && !ok {
		return errs.E(errs.NotFound, opSet, "herd %s has no secret %q", e.Herd, e.Secret).WithField("secret").WithHint("store the token with `runink secret put`")
	}
	return err
}

// progress is the payload of cmdSent.
type progress struct {
	Herd       string `json:"herd"`
	Revision   uint64 `json:"set"` // endpoint.Revision of the settings that the sender used
	Index      uint64 `json:"index"`
	Delivered  int64  `json:"delivered,omitempty"`
	Dropped    int64  `json:"dropped,omitempty"`
	DropReason string `json:"dropped_why,omitempty"`
}

func recordProgress(tx *barn.Tx, m barn.Meta, p progress) (none, error) {
	e, ok, err := endpoints.Get(tx, p.Herd)
	if err != nil || !ok || e.Revision != p.Revision {
		return none{}, err
	}
	e.Index, e.Delivered, e.Dropped, e.DropReason = p.Index, e.Delivered+p.Delivered, e.Dropped+p.Dropped, cmp.Or(p.DropReason, e.DropReason)
	if p.Delivered > 0 {
		e.LastDelivery = m.Time
	}
	return none{}, endpoints.Put(tx, p.Herd, e)
}
