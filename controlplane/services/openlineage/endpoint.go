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
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/internal/authorities"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
)

const opSet = "set the OpenLineage endpoint"

const endpoints service.Table[endpoint] = "/openlineage/endpoint/" // by herd

// endpoint is where the events of a herd go, and how far they have got.
type endpoint struct {
	Herd    string `json:"herd"`
	URL     string `json:"url"`
	Address string `json:"address"` // host:port
	Secret  string `json:"secret,omitempty"`
	CA      string `json:"ca,omitempty"`

	Set          uint64    `json:"set"`   // log index of these settings
	Index        uint64    `json:"index"` // runs that changed last at or before this log index are delivered
	Delivered    int64     `json:"delivered,omitempty"`
	LastDelivery time.Time `json:"last_delivery,omitzero"`
	Dropped      int64     `json:"dropped,omitempty"`
	DroppedWhy   string    `json:"dropped_why,omitempty"`
}

// setting is the payload of cmdSet. Without a URL it removes the endpoint.
type setting struct {
	endpoint
	History bool `json:"history,omitempty"`
}

// normalize checks the settings and completes the URL. Its errors quote no input, which may hold credentials.
func (e *endpoint) normalize() error {
	u, err := url.Parse(e.URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return errs.E(errs.Invalid, opSet, "the endpoint is not an http or https URL").WithField("url").WithHint("give a URL such as http://marquez.example.com:5000")
	}
	address, err := netip.ParseAddr(u.Hostname())
	switch loopback := err == nil && address.IsLoopback(); {
	case u.User != nil || u.Fragment != "":
		return errs.E(errs.Invalid, opSet, "the URL must not have a user or a fragment").WithField("url").WithHint("keep the token in a secret of the herd, and name it with --secret")
	case u.Scheme == "http" && (e.CA != "" || e.Secret != "" && !loopback):
		return errs.E(errs.Invalid, opSet, "a token and a certificate authority need https").WithField("url").WithHint("use the endpoint's https URL")
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/api/v1/lineage"
	}
	e.URL, e.Address = u.String(), net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
	_, err = authorities.Pool(e.CA)
	return err
}

// set keeps the position of an endpoint that is replaced, so that correcting a URL or a token loses no event.
func set(tx *barn.Tx, m barn.Meta, s setting) (none, error) {
	tx.Audit(map[string]string{"herd": s.Herd, "endpoint": s.Address})
	if err := catalog.NeedHerd(tx, opSet, s.Herd); err != nil {
		return none{}, err
	}
	if s.URL == "" {
		endpoints.Delete(tx, s.Herd)
		return none{}, nil
	}
	if err := s.allowed(tx); err != nil {
		return none{}, err
	}
	old, had, err := endpoints.Get(tx, s.Herd)
	if err != nil {
		return none{}, err
	}
	switch s.Set = m.Index; {
	case s.History:
	case had:
		s.Index = old.Index
	default:
		s.Index = m.Index
	}
	return none{}, endpoints.Put(tx, s.Herd, s.endpoint)
}

func (e *endpoint) allowed(tx *barn.Tx) error {
	rules, err := identity.Egress(tx, e.Herd)
	if err != nil {
		return err
	}
	if !rules.May(e.Address) {
		return errs.E(errs.Denied, opSet, "herd %s may not connect to %s", e.Herd, e.Address).WithField("url").WithHint("%s", egress.Command(e.Herd, e.Address))
	}
	if e.Secret == "" {
		return nil
	}
	_, ok, err := secrets.Size(tx, e.Herd, e.Secret)
	if err == nil && !ok {
		return errs.E(errs.NotFound, opSet, "herd %s has no secret %q", e.Herd, e.Secret).WithField("secret").WithHint("store the token with `runink secret put`")
	}
	return err
}

// progress is the payload of cmdSent.
type progress struct {
	Herd       string `json:"herd"`
	Set        uint64 `json:"set"` // of the settings that were used
	Index      uint64 `json:"index"`
	Delivered  int64  `json:"delivered,omitempty"`
	Dropped    int64  `json:"dropped,omitempty"`
	DroppedWhy string `json:"dropped_why,omitempty"`
}

func advance(tx *barn.Tx, m barn.Meta, p progress) (none, error) {
	e, ok, err := endpoints.Get(tx, p.Herd)
	if err != nil || !ok || e.Set != p.Set {
		return none{}, err
	}
	e.Index, e.Delivered, e.Dropped, e.DroppedWhy = p.Index, e.Delivered+p.Delivered, e.Dropped+p.Dropped, cmp.Or(p.DroppedWhy, e.DroppedWhy)
	if p.Delivered > 0 {
		e.LastDelivery = m.Time
	}
	return none{}, endpoints.Put(tx, p.Herd, e)
}
