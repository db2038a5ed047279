package main

import (
	"context"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// renewBefore is how long before expiry a session is renewed.
const renewBefore = 5 * time.Minute

// saveSession stores a context's session in the configuration file, or clears it if s is nil. It reloads the file
// first, because another process may have changed it.
func saveSession(name string, s *v1.LoginSession) (*clientconfig.Session, error) {
	cfg, err := clientconfig.Load()
	if err != nil {
		return nil, err
	}
	var session *clientconfig.Session
	if s != nil {
		session = &clientconfig.Session{Token: s.GetToken(), Renewal: s.GetRenewal(), Expires: s.GetExpires().AsTime()}
	}
	ctx, ok := cfg.Contexts[name]
	if !ok {
		return session, nil // the context has been removed
	}
	ctx.Session = session
	return session, cfg.Save()
}

// dialWithSession connects with the context's login session. It renews the session if necessary, both now and in the
// background while the command runs.
func (cc *clientContext) dialWithSession() (*apiclient.Client, error) {
	s, err := cc.renewSession(cc.Session)
	if err != nil {
		return nil, err
	}
	if s.Renewal != "" {
		go cc.keepSessionRenewed(s)
	}
	return cc.dialAs(s.Token, nil)
}

// keepSessionRenewed runs until the command ends or a renewal is refused. The next API call then reports the expired
// session.
func (cc *clientContext) keepSessionRenewed(s *clientconfig.Session) {
	for retry.Sleep(cc.cmd.Context(), max(time.Until(s.Expires)-renewBefore, time.Minute)) == nil {
		switch renewed, err := cc.renewSession(s); {
		case err == nil:
			s = renewed
		case errs.KindOf(err) != errs.Unavailable && errs.KindOf(err) != errs.Timeout:
			return
		}
	}
}

// renewSession renews s if it expires soon, and returns the current session.
func (cc *clientContext) renewSession(s *clientconfig.Session) (*clientconfig.Session, error) {
	if s.Renewal == "" || time.Until(s.Expires) > renewBefore {
		return s, nil
	}
	api, err := cc.dialAs("", nil)
	if err != nil {
		return nil, err
	}
	defer api.Close()
	wait, cancel := context.WithTimeout(cc.cmd.Context(), time.Minute)
	defer cancel()
	renewed, err := v1.NewLoginServiceClient(api).Renew(wait, &v1.RenewSessionRequest{Renewal: s.Renewal})
	if err != nil {
		return nil, err
	}
	return saveSession(cc.name, renewed)
}
