package notices

import (
	"context"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Put sets a herd's receiver and the kinds of notifications that it gets.
//
// Errors: Invalid, with the field; Denied if the herd's allow-list does not include the receiver; NotFound if the
// herd or the secret does not exist.
func (m *Manager) Put(ctx context.Context, principal string, req *apiv1.PutNoticesRequest) (*apiv1.Notices, error) {
	if _, err := m.cfg.Roots(req.Ca); err != nil {
		return nil, err
	}
	s := Settings{Herd: req.Herd, Kinds: req.On, Webhook: req.Webhook, Mail: req.Mail, Secret: req.Secret, CA: req.Ca, LateAfter: req.Late.AsDuration()}
	if err := m.propose(ctx, principal, CmdPut, req.RequestId, s); err != nil {
		return nil, err
	}
	barn.AfterCommit(ctx, func() { m.retry(req.Herd) })
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	if s, err = Read(v, "configure notifications", req.Herd); err != nil {
		return nil, err
	}
	return m.message(v, &s)
}

// List returns a herd's notification settings, or those of all herds if herd is empty.
func (m *Manager) List(ctx context.Context, herd string) (*apiv1.ListNoticesResponse, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	all, err := List(v, herd)
	if err != nil {
		return nil, err
	}
	out := &apiv1.ListNoticesResponse{}
	for i := range all {
		x, err := m.message(v, &all[i])
		if err != nil {
			return nil, err
		}
		out.Notices = append(out.Notices, x)
	}
	return out, nil
}

// Delete removes a herd's notification settings and its queued notifications.
func (m *Manager) Delete(ctx context.Context, principal string, req *apiv1.DeleteNoticesRequest) error {
	return m.propose(ctx, principal, CmdDelete, req.RequestId, change{Herd: req.Herd})
}

// Test sends a test notification immediately. If the receiver accepts it, the queued notifications are retried.
func (m *Manager) Test(ctx context.Context, principal, herd string) (*apiv1.TestNoticesResponse, error) {
	const op = "send test notification"
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	s, err := Read(v, op, herd)
	if err != nil {
		return nil, err
	}
	now := m.cfg.Clock.Now().UTC()
	resp, err := m.send(ctx, v, &s, Notice{
		ID: "test-" + now.Format("20060102T150405.000"), Kind: "test", Herd: herd, Reason: principal + " sent this test notification", Time: now,
	})
	if err != nil {
		// Do not return Unavailable, because clients would keep retrying.
		return nil, errs.E(errs.Conflict, op, "%s", oneLine(err)).
			WithHint("%s", hintOr(err, "check that the control nodes can reach the receiver"))
	}
	if resp.Accepted() {
		m.retry(herd)
	}
	return &apiv1.TestNoticesResponse{Status: int32(resp.Status), Answer: strings.ToValidUTF8(string(resp.Body), "?"), Taken: resp.Accepted()}, nil
}

// SetMail configures the mail server.
func (m *Manager) SetMail(ctx context.Context, principal string, req *apiv1.SetMailServerRequest) (*apiv1.MailServer, error) {
	x := req.Server
	if _, err := m.cfg.Roots(x.GetCa()); err != nil {
		return nil, err
	}
	s := MailServer{Address: x.GetAddress(), From: x.GetFrom(), User: x.GetUser(), Herd: x.GetHerd(), Secret: x.GetSecret(), CA: x.GetCa(), JobDomains: x.GetJobDomains()}
	return x, m.propose(ctx, principal, CmdMail, req.RequestId, s)
}

// GetMail returns the mail server settings.
func (m *Manager) GetMail(ctx context.Context) (*apiv1.MailServer, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	s, err := ReadMail(v, "read mail server settings")
	return &apiv1.MailServer{Address: s.Address, From: s.From, User: s.User, Herd: s.Herd, Secret: s.Secret, Ca: s.CA, JobDomains: s.JobDomains}, err
}

func hintOr(err error, fallback string) string {
	if h := errs.HintOf(err); h != "" {
		return h
	}
	return fallback
}

func (m *Manager) view(ctx context.Context) (barn.View, error) {
	return m.cfg.Barn.View(ctx, barn.Linearizable)
}

// message converts a herd's settings and delivery status to the API message.
func (m *Manager) message(v barn.View, s *Settings) (*apiv1.Notices, error) {
	var late *durationpb.Duration
	if s.LateAfter > 0 {
		late = durationpb.New(s.LateAfter)
	}
	_, queued, err := nextQueued(v, s.Herd, "")
	return &apiv1.Notices{
		Herd: s.Herd, On: s.Kinds, Webhook: s.Webhook, Secret: s.Secret, Ca: s.CA, Late: late, Mail: s.Mail,
		Waiting: int32(queued), Problem: m.lastError(s.Herd), Lost: int32(s.DroppedCount), LostReason: s.DropReason,
	}, err
}
