package login

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/seal"
)

// Service defines LoginService.
func Service() service.Definition {
	everybody := service.Everybody()
	operators := service.AtLeast(service.Operator)
	viewers := service.AtLeast(service.Viewer)
	return service.Definition{
		Desc: &v1.LoginService_ServiceDesc,
		REST: v1.RegisterLoginServiceHandler,
		Rules: map[string]service.Rule{
			v1.LoginService_Begin_FullMethodName:         {Allow: everybody},
			v1.LoginService_Finish_FullMethodName:        {Allow: everybody},
			v1.LoginService_Renew_FullMethodName:         {Allow: everybody},
			v1.LoginService_Open_FullMethodName:          {Allow: operators},
			v1.LoginService_ListSessions_FullMethodName:  {Allow: viewers},
			v1.LoginService_RevokeSession_FullMethodName: {Allow: viewers},
			v1.LoginService_GetProvider_FullMethodName:   {Allow: everybody}, // the login page names it
			v1.LoginService_SetProvider_FullMethodName:   {Allow: operators},
			v1.LoginService_ListBindings_FullMethodName:  {Allow: operators},
			v1.LoginService_Bind_FullMethodName:          {Allow: operators},
		},
		New:       func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
		Restoring: func(backup *barn.Tx, now barn.View) { secrets.KeepOwn(backup, now, clientSecretPath) },
	}
}

// server lets people in by the accounts of an OpenID provider.
//
// The provider's refresh token is not in the state: the holder of a session keeps it, sealed by the cluster, and
// presents it to have the session renewed. Whoever reads a backup finds nothing in it that a provider would take.
type server struct {
	v1.UnimplementedLoginServiceServer
	h *service.Host

	mu       sync.Mutex
	provider *Provider
	revision [2]uint64 // of the settings that provider has, and of its client's secret

	renewing singleflight.Group // by session
	renewed  map[string]renewed // by session
}

// renewed is an answer that is given again: programs of one person renew a session at the same time, and many
// providers take the second use of a refresh token for a theft.
type renewed struct {
	from   string // the renewal that was presented
	answer *v1.LoginSession
	at     time.Time
}

const renewedKept = time.Minute

// ask returns the provider that is set.
func (l *server) ask(ctx context.Context) (*Provider, error) {
	v, err := l.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	p, err := identity.ReadProvider(v)
	if err != nil {
		return nil, err
	}
	if p.Issuer == "" {
		return nil, errs.E(errs.NotFound, "log in", "this cluster has no OpenID provider").
			WithHint("an operator names one: runink auth provider set; until then an API key or the operator's certificate lets you in")
	}
	revision := [2]uint64{p.Revision, secrets.OwnRevision(v, clientSecretPath)}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.provider == nil || l.revision != revision {
		secret, _, err := l.h.Secrets.Own(v, clientSecretPath)
		if err != nil {
			return nil, err
		}
		if l.provider, err = newProvider(p, string(secret)); err != nil {
			return nil, err
		}
		l.revision = revision
	}
	return l.provider, nil
}

// Begin implements LoginService.
func (l *server) Begin(ctx context.Context, req *v1.BeginLoginRequest) (*v1.BeginLoginResponse, error) {
	p, err := l.ask(ctx)
	if err != nil {
		return nil, err
	}
	if req.GetRedirect() != "" {
		url, err := p.URL(ctx, req.GetRedirect(), req.GetState(), req.GetNonce(), req.GetChallenge())
		return &v1.BeginLoginResponse{Url: url}, err
	}
	d, err := p.Device(ctx)
	if err != nil {
		return nil, err
	}
	out := &v1.BeginLoginResponse{Url: d.CompleteURI, UserCode: d.UserCode, Device: d.Code, IntervalSeconds: int64(d.Interval / time.Second), Expires: timestamppb.New(d.Expires)}
	if out.Url == "" {
		out.Url = d.URI
	}
	return out, nil
}

// Finish implements LoginService.
func (l *server) Finish(ctx context.Context, req *v1.FinishLoginRequest) (*v1.FinishLoginResponse, error) {
	p, err := l.ask(ctx)
	if err != nil {
		return nil, err
	}
	var who Person
	if req.GetDevice() != "" {
		var done bool
		if who, done, err = p.Poll(ctx, req.GetDevice()); err == nil && !done {
			return &v1.FinishLoginResponse{Pending: true}, nil
		}
	} else {
		who, err = p.Exchange(ctx, req.GetRedirect(), req.GetCode(), req.GetVerifier(), req.GetNonce())
	}
	if err != nil {
		return nil, err
	}
	text, begun := newSession(req.GetClient())
	s, err := l.record(ctx, who, text, begun)
	return &v1.FinishLoginResponse{Session: s}, err
}

// holder is what a renewal holds, sealed.
type holder struct {
	Token   string `json:"token"`
	Refresh string `json:"refresh"`
}

// renewalContext binds a sealed value to its purpose.
const renewalContext = "renewal of a session"

// Renew implements LoginService.
func (l *server) Renew(ctx context.Context, req *v1.RenewSessionRequest) (*v1.LoginSession, error) {
	h, err := l.open(req.GetRenewal())
	if err != nil {
		return nil, err
	}
	v, err := l.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	// One that expired while its holder was away is renewed as well.
	old, err := identity.AuthenticateSession(v, h.Token, time.Time{})
	if err != nil {
		return nil, err
	}
	got, err, _ := l.renewing.Do(old.ID, func() (any, error) {
		if a := l.again(old.ID, req.GetRenewal()); a != nil {
			return a, nil
		}
		// Callers that wait for the same answer do not lose it with the first one.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.h.Scaled(30*time.Second))
		defer cancel()
		a, err := l.renew(ctx, old, h)
		if err == nil {
			l.keep(old.ID, req.GetRenewal(), a)
		}
		return a, err
	})
	if err != nil {
		return nil, err
	}
	s, ok := got.(*v1.LoginSession)
	if !ok {
		return nil, errs.E(errs.Internal, "renew session", "it became a %T", got)
	}
	return s, nil
}

func (l *server) renew(ctx context.Context, old identity.Session, h holder) (*v1.LoginSession, error) {
	p, err := l.ask(ctx)
	if err != nil {
		return nil, err
	}
	who, err := p.Refresh(ctx, h.Refresh)
	switch {
	case errors.Is(err, errs.Unavailable):
		// A provider that is away ends nobody's session. The groups stay as they were. It may have replaced the
		// refresh token before it failed.
		l.h.Log.Warn("a session is prolonged without its provider", "session", old.ID, "err", err)
		who = Person{Subject: old.Subject, Name: old.Name, Groups: old.Groups, Refresh: cmp.Or(who.Refresh, h.Refresh)}
	case errors.Is(err, errs.Denied), errors.Is(err, errs.Unauthenticated):
		if rerr := l.h.ProposeAs(ctx, service.ClusterPrincipal, identity.CmdSessionRevoke, identity.SessionRevoke{ID: old.ID}, "", nil); rerr != nil {
			return nil, rerr
		}
		return nil, errs.E(errs.Unauthenticated, "renew session", "the provider does not confirm %s any more: %w", old.Name, err).WithHint("`runink login` begins a new session")
	case err != nil:
		return nil, err
	case who.Subject != old.Subject:
		return nil, errs.E(errs.Unauthenticated, "renew session", "the provider answered with another person's account").WithHint("`runink login` begins a new session")
	}
	return l.record(ctx, who, h.Token, old)
}

// again returns the answer that a renewal had a moment ago, nil if there is none.
func (l *server) again(id, from string) *v1.LoginSession {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r, ok := l.renewed[id]; ok && r.from == from && time.Since(r.at) < renewedKept {
		return r.answer
	}
	return nil
}

func (l *server) keep(id, from string, a *v1.LoginSession) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.renewed == nil {
		l.renewed = map[string]renewed{}
	}
	for other, r := range l.renewed {
		if time.Since(r.at) > renewedKept {
			delete(l.renewed, other)
		}
	}
	l.renewed[id] = renewed{from: from, answer: a, at: time.Now()}
}

// record records the session of a person whom the provider has confirmed.
func (l *server) record(ctx context.Context, who Person, text string, s identity.Session) (*v1.LoginSession, error) {
	s.Subject, s.Name, s.Groups, s.Renews = who.Subject, who.Name, who.Groups, who.Refresh != ""
	if err := l.h.ProposeAs(ctx, "user:"+who.Name, identity.CmdSessionPut, s, "", &s); err != nil {
		return nil, err
	}
	v, err := l.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	out, err := sessionMessage(v, s)
	if err != nil {
		return nil, err
	}
	out.Token = text
	if who.Refresh == "" {
		return out, nil
	}
	kek, err := l.h.Keys.Sealing(v)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(holder{Token: text, Refresh: who.Refresh})
	if err != nil {
		return nil, errs.E(errs.Internal, "log in", "%w", err)
	}
	box, err := kek.Seal(data, renewalContext)
	if err != nil {
		return nil, err
	}
	// A browser keeps it in a cookie, which may not be long.
	out.Renewal = box.KEK + "." + base64.RawURLEncoding.EncodeToString(box.Wrapped) + "." + base64.RawURLEncoding.EncodeToString(box.Value)
	return out, nil
}

// open reads what this cluster sealed for the holder of a session.
func (l *server) open(renewal string) (holder, error) {
	bad := errs.E(errs.Unauthenticated, "renew session", "this cluster did not make that renewal, or has replaced its secrets since").WithHint("`runink login` begins a new session")
	var h holder
	parts := strings.Split(renewal, ".")
	if len(parts) != 3 {
		return h, bad
	}
	wrapped, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return h, bad
	}
	data, err := base64.RawURLEncoding.DecodeString(parts[2])
	if err != nil {
		return h, bad
	}
	if data, err = l.h.Keys.Open(seal.Box{KEK: parts[0], Wrapped: wrapped, Value: data}, renewalContext); err != nil || json.Unmarshal(data, &h) != nil {
		return h, bad
	}
	return h, nil
}

// sessionMessage is a session with what its holder may do at present.
func sessionMessage(r identity.Reader, s identity.Session) (*v1.LoginSession, error) {
	p, err := service.PersonOf(r, s)
	if err != nil {
		return nil, err
	}
	return &v1.LoginSession{
		Id: s.ID, Name: s.Name, Client: s.Client, Created: timestamppb.New(s.Created), Expires: timestamppb.New(s.Expires),
		Roles: p.RoleNames(), Operator: p.Role == service.Operator,
	}, nil
}

// Open implements LoginService.
func (l *server) Open(ctx context.Context, req *v1.OpenSessionRequest) (*v1.LoginSession, error) {
	p := service.CallerOf(ctx)
	if p.Person != nil {
		return nil, errs.E(errs.Denied, "open session", "%s has a session already", p).WithHint("its token can be used")
	}
	text, s := newSession(req.GetClient())
	s.Subject, s.Name, s.Operator = p.String(), p.Name, p.Key
	if err := l.h.Propose(ctx, identity.CmdSessionPut, s, "", &s); err != nil {
		return nil, err
	}
	v, err := l.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	out, err := sessionMessage(v, s)
	if err == nil {
		out.Token = text
	}
	return out, err
}

// newSession makes the text of a session, and the session without its holder.
func newSession(client string) (text string, s identity.Session) {
	seed := make([]byte, 32)
	_, _ = rand.Read(seed) // never fails
	text, id, hash := identity.SessionText(seed)
	return text, identity.Session{ID: id, Hash: hash, Client: client}
}

// ListSessions implements LoginService.
func (l *server) ListSessions(ctx context.Context, _ *v1.ListSessionsRequest) (*v1.ListSessionsResponse, error) {
	v, err := l.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	all, err := identity.Sessions(v)
	if err != nil {
		return nil, err
	}
	out := &v1.ListSessionsResponse{}
	for _, s := range all {
		if s.Ended(time.Now()) != nil || !mayEnd(service.CallerOf(ctx), s) {
			continue
		}
		m, err := sessionMessage(v, s)
		if err != nil {
			return nil, err
		}
		out.Sessions = append(out.Sessions, m)
	}
	slices.SortFunc(out.Sessions, func(a, b *v1.LoginSession) int {
		return strings.Compare(a.GetName()+"\x00"+a.GetId(), b.GetName()+"\x00"+b.GetId())
	})
	return out, nil
}

// mayEnd reports whether a session is the caller's own, or the caller an operator.
func mayEnd(p service.Caller, s identity.Session) bool {
	return p.Role == service.Operator || p.Person != nil && p.Person.Subject == s.Subject
}

// RevokeSession implements LoginService.
func (l *server) RevokeSession(ctx context.Context, req *v1.RevokeSessionRequest) (*v1.RevokeSessionResponse, error) {
	p := service.CallerOf(ctx)
	end := identity.SessionRevoke{ID: req.GetId()}
	if p.Person != nil && end.ID == "" {
		end.ID = p.Person.Session
	}
	if p.Role != service.Operator {
		if p.Person == nil {
			return nil, errs.E(errs.NotFound, "end session", "%s has no sessions", p).WithField("id")
		}
		end.Subject = p.Person.Subject
	}
	return &v1.RevokeSessionResponse{}, l.h.Propose(ctx, identity.CmdSessionRevoke, end, req.GetRequestId(), nil)
}
