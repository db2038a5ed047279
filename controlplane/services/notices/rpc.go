package notices

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Put says where the notices of a herd go, and about what.
//
// Errors: Invalid with the field; Denied if the herd's allow-list does not have the receiver; NotFound (herd, secret).
func (m *Manager) Put(ctx context.Context, principal string, req *apiv1.PutNoticesRequest) (*apiv1.Notices, error) {
	if _, err := m.cfg.Roots(req.Ca); err != nil {
		return nil, err
	}
	s := Settings{Herd: req.Herd, On: req.On, Webhook: req.Webhook, Mail: req.Mail, Secret: req.Secret, CA: req.Ca, Late: req.Late.AsDuration()}
	if err := m.propose(ctx, principal, CmdPut, req.RequestId, s); err != nil {
		return nil, err
	}
	m.retry(req.Herd)
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	if s, err = Read(v, "set notices", req.Herd); err != nil {
		return nil, err
	}
	return m.message(v, &s)
}

// List returns what is set for a herd, or for all if herd is empty.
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

// Delete ends the notices of a herd.
func (m *Manager) Delete(ctx context.Context, principal string, req *apiv1.DeleteNoticesRequest) error {
	return m.propose(ctx, principal, CmdDelete, req.RequestId, change{Herd: req.Herd})
}

// Test sends one notice now, and has those that wait tried again if the receiver takes it.
func (m *Manager) Test(ctx context.Context, principal, herd string) (*apiv1.TestNoticesResponse, error) {
	const op = "test notices"
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	s, err := Read(v, op, herd)
	if err != nil {
		return nil, err
	}
	now := m.cfg.Clock.Now().UTC()
	a, err := m.send(ctx, v, &s, Notice{
		ID: "test-" + now.Format("20060102T150405.000"), Kind: "test", Herd: herd, Reason: principal + " tries whether notices arrive", Time: now,
	})
	if err != nil {
		// Not Unavailable: clients would go on trying.
		return nil, errs.E(errs.Conflict, op, "%s", oneLine(err)).
			WithHint("%s", hintOr(err, "see whether control nodes reach the receiver"))
	}
	if a.taken() {
		m.retry(herd)
	}
	return &apiv1.TestNoticesResponse{Status: int32(a.status), Answer: a.text, Taken: a.taken()}, nil
}

// SetMail names the mail server.
func (m *Manager) SetMail(ctx context.Context, principal string, req *apiv1.SetMailServerRequest) (*apiv1.MailServer, error) {
	x := req.Server
	if _, err := m.cfg.Roots(x.GetCa()); err != nil {
		return nil, err
	}
	s := MailServer{Address: x.GetAddress(), From: x.GetFrom(), User: x.GetUser(), Herd: x.GetHerd(), Secret: x.GetSecret(), CA: x.GetCa(), JobDomains: x.GetJobDomains()}
	return x, m.propose(ctx, principal, CmdMail, req.RequestId, s)
}

// GetMail returns the mail server.
func (m *Manager) GetMail(ctx context.Context) (*apiv1.MailServer, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	s, err := ReadMail(v, "read the mail server")
	return &apiv1.MailServer{Address: s.Address, From: s.From, User: s.User, Herd: s.Herd, Secret: s.Secret, Ca: s.CA, JobDomains: s.JobDomains}, err
}

func hintOr(err error, other string) string {
	if h := errs.HintOf(err); h != "" {
		return h
	}
	return other
}

func (m *Manager) view(ctx context.Context) (barn.View, error) {
	return m.cfg.Barn.View(ctx, barn.Linearizable)
}

// message is what is set for a herd in the words of the API.
func (m *Manager) message(v barn.View, s *Settings) (*apiv1.Notices, error) {
	var late *durationpb.Duration
	if s.Late > 0 {
		late = durationpb.New(s.Late)
	}
	_, all, err := owed(v, s.Herd, "")
	return &apiv1.Notices{
		Herd: s.Herd, On: s.On, Webhook: s.Webhook, Secret: s.Secret, Ca: s.CA, Late: late, Mail: s.Mail,
		Waiting: int32(all), Problem: m.problem(s.Herd), Lost: int32(s.Lost), LostReason: s.LostWhy,
	}, err
}
