package llm

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"maps"
	"slices"
	"strings"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
)

// attempt is a slice with an @llm step that is placed on the calling node.
type attempt struct {
	view  barn.View
	key   *v1.SliceKey
	herd  string
	slice *model.SliceSpec
}

func attemptOf(ctx context.Context, h *service.Host, key *v1.SliceKey) (*attempt, error) {
	v, err := h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	run, slice, err := runs.PlacedOn(v, service.CallerOf(ctx).Node(), key)
	if err != nil { // the attempt is being stopped, which is not the slice's fault
		return nil, errs.E(errs.Unavailable, "", "%s", err)
	}
	if len(slice.Providers) == 0 {
		return nil, errs.E(errs.Denied, "", "slice %s has no @llm step", slice.Name)
	}
	return &attempt{v, key, run.Herd, slice}, nil
}

func (a *attempt) provider(name string) (*llmhost.Provider, error) {
	if !slices.Contains(slices.Collect(maps.Values(a.slice.Providers)), name) {
		return nil, errs.E(errs.Denied, "", "no step of slice %s names provider %s", a.slice.Name, name)
	}
	p, ok, err := providers.Get(a.view, a.herd+"/"+name)
	if err == nil && !ok {
		err = errs.E(errs.NotFound, "", "herd %s has no provider %s", a.herd, name).
			WithHint("an admin adds it with `runink llm provider put %s --herd %s --url URL`", name, a.herd)
	}
	return &p.Provider, err
}

// Call implements LLMService.
func (s *server) Call(ctx context.Context, call *v1.LLMCall) (*v1.LLMCallResult, error) {
	a, err := attemptOf(ctx, s.h, call.GetKey())
	if err != nil {
		return nil, err
	}
	var req llmhost.Request
	if err := json.Unmarshal(call.GetRequest(), &req); err != nil {
		return nil, errs.E(errs.Invalid, "read the slice's request", "%w", err).WithField("request")
	}
	var resp llmhost.Response
	switch {
	case req.Provider != "":
		if resp.Provider, err = a.provider(req.Provider); err == nil && resp.Provider.CA == "" && strings.HasPrefix(strings.ToLower(resp.Provider.URL), "https:") {
			resp.Provider.CA = publicRoots()
		}
	case req.Claim != nil:
		resp.Grant, err = s.claim(ctx, a, *req.Claim)
	case len(req.Lookup) > 0:
		resp.Found, err = s.lookup(ctx, a.view, a.herd, req.Lookup)
	case len(req.Store) > 0:
		err = s.store(ctx, a.view, a.herd, req.Store)
	default:
		err = errs.E(errs.Unimplemented, "", "the leader does not know the slice's request").WithHint("upgrade the control nodes")
	}
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(resp)
	return &v1.LLMCallResult{Response: data}, errs.Wrap("encode response", err)
}

// publicRoots returns the authorities that browsers trust without conditions, as PEM. A slice has no files with them,
// and linking them would slow the start of every slice.
func publicRoots() string {
	var text []byte
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return string(text)
}

// Target is where a provider is.
type Target struct {
	View    barn.View
	Herd    string
	Job     bool   // the host of Address is the name of a batch job
	Address string // host:port
}

// TargetOf finds a provider that a slice on the calling node names.
func TargetOf(ctx context.Context, h *service.Host, req *v1.LLMRouteRequest) (*Target, error) {
	a, err := attemptOf(ctx, h, req.GetKey())
	if err != nil {
		return nil, err
	}
	p, err := a.provider(req.GetProvider())
	if err != nil {
		return nil, err
	}
	scheme, address, err := p.Endpoint()
	return &Target{a.view, a.herd, scheme == llmhost.JobScheme, address}, err
}

// Route implements LLMService.
func (s *server) Route(ctx context.Context, req *v1.LLMRouteRequest) (*v1.LLMRoute, error) {
	t, err := TargetOf(ctx, s.h, req)
	if err != nil || t.Job {
		return &v1.LLMRoute{}, err
	}
	rules, err := identity.Egress(t.View, t.Herd)
	route := &v1.LLMRoute{Address: t.Address, Allowed: []string{t.Address}}
	for _, r := range rules {
		route.Allowed = append(route.Allowed, string(r))
	}
	return route, err
}
