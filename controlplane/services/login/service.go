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
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/trust/seal"
)

// Service defines LoginService.
func Service() service.Definition {
	everybody := service.AllRoles()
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
			v1.LoginService_GetProvider_FullMethodName:   {Allow: everybody}, // the login page displays the provider
			v1.LoginService_SetProvider_FullMethodName:   {Allow: operators},
			v1.LoginService_ListBindings_FullMethodName:  {Allow: operators},
			v1.LoginService_Bind_FullMethodName:          {Allow: operators},
		},
		New: func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
		Restoring: func(backup *barn.Tx, current barn.View) {
			secrets.KeepClusterSecrets(backup, current, clientSecretPath)
		},
	}
}

// server implements LoginService by authenticating users against an OpenID provider.
//
// The provider's refresh token is not stored in the cluster state. The cluster seals the token and gives it to the
// client, which presents it to renew the session. A backup therefore contains no user token that the provider would
// accept.
type server struct {
	v1.UnimplementedLoginServiceServer
	h *service.Host

	mu       sync.Mutex
	provider *Provider
	revision [2]uint64 // revisions of the settings and client secret that provider was built from

	renewing singleflight.Group       // keyed by session ID
	renewals map[string]cachedRenewal // keyed by session ID
}

// cachedRenewal is a renewal response that is returned again for the same request. Several of a user's processes may
// renew a session concurrently. Without the cache, each would send the same refresh token to the provider, and many
// providers treat the reuse of a refresh token as theft.
type cachedRenewal struct {
	renewalToken string // the renewal token that was presented
	session      *v1.LoginSession
	cachedAt     time.Time
}

const renewalCacheTTL = time.Minute

// currentProvider returns the client for the configured provider.
func (l *server) currentProvider(ctx context.Context) (*Provider, error) {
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
			WithHint("ask an operator to run `runink auth provider set`; until then, use an API key or an operator certificate")
	}
	revision := [2]uint64{p.Revision, secrets.ClusterSecretRevision(v, clientSecretPath)}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.provider == nil || l.revision != revision {
		secret, _, err := l.h.Secrets.ClusterSecret(v, clientSecretPath)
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
	p, err := l.currentProvider(ctx)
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
	p, err := l.currentProvider(ctx)
	if err != nil {
		return nil, err
	}
	var user User
	if req.GetDevice() != "" {
		var done bool
		if user, done, err = p.Poll(ctx, req.GetDevice()); err == nil && !done {
			return &v1.FinishLoginResponse{Pending: true}, nil
		}
	} else {
		user, err = p.Exchange(ctx, req.GetRedirect(), req.GetCode(), req.GetVerifier(), req.GetNonce())
	}
	if err != nil {
		return nil, err
	}
	token, session := newSession(req.GetClient())
	s, err := l.storeSession(ctx, p, user, token, session)
	return &v1.FinishLoginResponse{Session: s}, err
}

// renewalPayload is the sealed content of a renewal token.
type renewalPayload struct {
	Token   string `json:"token"`
	Refresh string `json:"refresh"`
}

// renewalContext is the encryption context of renewal tokens. It ensures that a value sealed for another purpose is
// not accepted as a renewal token.
const renewalContext = "renewal of a session"

// Renew implements LoginService.
func (l *server) Renew(ctx context.Context, req *v1.RenewSessionRequest) (*v1.LoginSession, error) {
	payload, err := l.openRenewal(req.GetRenewal())
	if err != nil {
		return nil, err
	}
	v, err := l.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	// The zero time skips the expiry check, so a session that expired while its holder was inactive can be renewed
	// too.
	old, err := identity.AuthenticateSession(v, payload.Token, time.Time{})
	if err != nil {
		return nil, err
	}
	result, err, _ := l.renewing.Do(old.ID, func() (any, error) {
		if session := l.lookupRenewal(old.ID, req.GetRenewal()); session != nil {
			return session, nil
		}
		// Detach from the first caller's context, so that its cancellation does not fail the other callers waiting
		// for the same result.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), l.h.TimeScale.Apply(30*time.Second))
		defer cancel()
		session, err := l.renew(ctx, old, payload)
		if err == nil {
			l.cacheRenewal(old.ID, req.GetRenewal(), session)
		}
		return session, err
	})
	if err != nil {
		return nil, err
	}
	s, ok := result.(*v1.LoginSession)
	if !ok {
		return nil, errs.E(errs.Internal, "renew session", "unexpected result type %T", result)
	}
	return s, nil
}

func (l *server) renew(ctx context.Context, old identity.Session, payload renewalPayload) (*v1.LoginSession, error) {
	p, err := l.currentProvider(ctx)
	if err != nil {
		return nil, err
	}
	user, err := p.Refresh(ctx, payload.Refresh)
	switch {
	case errors.Is(err, errs.Unavailable):
		// A provider outage must not end sessions, so extend the session with its previous groups. Keep the new
		// refresh token if there is one, because the provider may have rotated the token before it failed.
		l.h.Log.Warn("extending a session because the provider is unavailable", "session", old.ID, "err", err)
		user = User{Subject: old.Subject, Name: old.Name, Groups: old.Groups, RefreshToken: cmp.Or(user.RefreshToken, payload.Refresh)}
	case errors.Is(err, errs.Denied), errors.Is(err, errs.Unauthenticated):
		if rerr := l.h.ProposeAs(ctx, service.ClusterPrincipal, identity.CmdSessionRevoke, identity.SessionRevoke{ID: old.ID}, "", nil); rerr != nil {
			return nil, rerr
		}
		return nil, errs.E(errs.Unauthenticated, "renew session", "the provider no longer accepts %s: %w", old.Name, err).WithHint("run `runink login` to start a new session")
	case err != nil:
		return nil, err
	case user.Subject != old.Subject:
		return nil, errs.E(errs.Unauthenticated, "renew session", "the provider returned a different user's account").WithHint("run `runink login` to start a new session")
	}
	return l.storeSession(ctx, p, user, payload.Token, old)
}

// lookupRenewal returns the cached response to a recent identical renewal, or nil.
func (l *server) lookupRenewal(id, renewalToken string) *v1.LoginSession {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r, ok := l.renewals[id]; ok && r.renewalToken == renewalToken && time.Since(r.cachedAt) < renewalCacheTTL {
		return r.session
	}
	return nil
}

func (l *server) cacheRenewal(id, renewalToken string, session *v1.LoginSession) {
	l.mu.Lock()
	defer l.mu.Unlock()
	mapsx.Init(&l.renewals)
	for cachedID, r := range l.renewals {
		if time.Since(r.cachedAt) > renewalCacheTTL {
			delete(l.renewals, cachedID)
		}
	}
	l.renewals[id] = cachedRenewal{renewalToken: renewalToken, session: session, cachedAt: time.Now()}
}

// storeSession stores the session of an authenticated user, and returns the session with its token and renewal
// token.
func (l *server) storeSession(ctx context.Context, p *Provider, user User, token string, s identity.Session) (*v1.LoginSession, error) {
	s.Subject, s.Name, s.Groups, s.Renewable = user.Subject, user.Name, user.Groups, user.RefreshToken != ""
	v, err := l.h.Barn.View(ctx, barn.Linearizable)
	if err == nil && v.Has(feature.OwnedNames) {
		s.Issuer = p.settings.Issuer
		s.Name, err = s.OwnName(v)
	}
	if err != nil {
		return nil, err
	}
	if err := l.h.ProposeAs(ctx, "user:"+s.Name, identity.CmdSessionPut, s, "", &s); err != nil {
		return nil, err
	}
	out, err := sessionMessage(v, s)
	if err != nil {
		return nil, err
	}
	out.Token = token
	if user.RefreshToken == "" {
		return out, nil
	}
	kek, err := l.h.Keys.Sealing(v)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(renewalPayload{Token: token, Refresh: user.RefreshToken})
	if err != nil {
		return nil, errs.E(errs.Internal, "log in", "%w", err)
	}
	box, err := kek.Seal(data, renewalContext)
	if err != nil {
		return nil, err
	}
	// Use a compact encoding, because browsers store the token in a cookie, whose size is limited.
	out.Renewal = box.KEK + "." + base64.RawURLEncoding.EncodeToString(box.Wrapped) + "." + base64.RawURLEncoding.EncodeToString(box.Value)
	return out, nil
}

// openRenewal decrypts a renewal token that this cluster issued.
func (l *server) openRenewal(renewal string) (renewalPayload, error) {
	errInvalid := errs.E(errs.Unauthenticated, "renew session", "the renewal token was not issued by this cluster, or the cluster's secrets have since been rotated").WithHint("run `runink login` to start a new session")
	var payload renewalPayload
	parts := strings.Split(renewal, ".")
	if len(parts) != 3 {
		return payload, errInvalid
	}
	wrapped, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return payload, errInvalid
	}
	data, err := base64.RawURLEncoding.DecodeString(parts[2])
	if err != nil {
		return payload, errInvalid
	}
	if data, err = l.h.Keys.Open(seal.Box{KEK: parts[0], Wrapped: wrapped, Value: data}, renewalContext); err != nil || json.Unmarshal(data, &payload) != nil {
		return payload, errInvalid
	}
	return payload, nil
}

// sessionMessage converts a session to its API message, including the user's current roles.
func sessionMessage(r barn.Reader, s identity.Session) (*v1.LoginSession, error) {
	p, err := service.CallerFromSession(r, s)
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
	if p.User != nil {
		return nil, errs.E(errs.Denied, "open session", "%s already has a session", p).WithHint("use the existing session's token")
	}
	token, s := newSession(req.GetClient())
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
		out.Token = token
	}
	return out, err
}

// newSession generates a session token and returns it with a session record that has no user yet.
func newSession(client string) (token string, s identity.Session) {
	seed := make([]byte, 32)
	_, _ = rand.Read(seed) // never fails
	token, id, hash := identity.SessionText(seed)
	return token, identity.Session{ID: id, Hash: hash, Client: client}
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
		if s.CheckActive(time.Now()) != nil || !canRevoke(service.CallerOf(ctx), s) {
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

// canRevoke reports whether the caller owns the session or is an operator.
func canRevoke(caller service.Caller, s identity.Session) bool {
	return caller.Role == service.Operator || caller.User != nil && caller.User.Subject == s.Subject
}

// RevokeSession implements LoginService.
func (l *server) RevokeSession(ctx context.Context, req *v1.RevokeSessionRequest) (*v1.RevokeSessionResponse, error) {
	p := service.CallerOf(ctx)
	revoke := identity.SessionRevoke{ID: req.GetId()}
	if p.User != nil && revoke.ID == "" {
		revoke.ID = p.User.Session
	}
	if p.Role != service.Operator {
		if p.User == nil {
			return nil, errs.E(errs.NotFound, "revoke session", "%s has no sessions", p).WithField("id")
		}
		revoke.Subject = p.User.Subject
	}
	return &v1.RevokeSessionResponse{}, l.h.Propose(ctx, identity.CmdSessionRevoke, revoke, req.GetRequestId(), nil)
}
