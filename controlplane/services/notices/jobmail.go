package notices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service/delivery"
	"github.com/runink/runink/internal/errs"
)

// emailPrefix is the key prefix of unsent emails about batch jobs, which are keyed by first recipient and ID. These
// keys are not under /notice/, because every change under that prefix wakes the senders of all herds, and a job
// array may queue an email for each of its elements.
const emailPrefix = "/letter/"

const maxRecipients = 8

// Email is one email message.
type Email struct {
	ID      string    `json:"id"`
	To      []string  `json:"to"`
	Subject string    `json:"subject"`
	Text    string    `json:"text"`
	Time    time.Time `json:"time"`

	run string // for the audit record of reading the SMTP password
}

// JobAddresses expands the recipients of a job's emails to full addresses. If the job may not send email to them,
// rejectReason explains why.
func JobAddresses(r barn.Reader, names []string) (addresses []string, rejectReason string, err error) {
	s, err := ReadMail(r, "")
	switch {
	case err != nil && !errors.Is(err, errs.NotFound):
		return nil, "", err
	case len(s.JobDomains) == 0:
		return nil, "no operator has configured `runink notify mail-server --job-domains`", nil
	case len(names) > maxRecipients:
		return nil, fmt.Sprint("it has more than ", maxRecipients, " recipients"), nil
	}
	for _, name := range names {
		name = strings.TrimSpace(name)
		if !strings.Contains(name, "@") {
			name += "@" + s.JobDomains[0]
		}
		allowed := func(domain string) bool { return strings.HasSuffix(strings.ToLower(name), "@"+strings.ToLower(domain)) }
		if checkEmailAddress("", "", name) != nil || !slices.ContainsFunc(s.JobDomains, allowed) {
			return nil, fmt.Sprintf("%.80q is not an address at %s", name, strings.Join(s.JobDomains, " or ")), nil
		}
		addresses = append(addresses, name)
	}
	return addresses, "", nil
}

// EnqueueEmail queues an email for the leader to send. It drops the email if the first recipient already has maxQueued
// emails waiting.
func EnqueueEmail(tx *barn.Tx, email Email) error {
	recipientPrefix := emailPrefix + email.To[0] + "/"
	if barn.CountUpTo(tx, recipientPrefix, maxQueued) == maxQueued {
		return nil
	}
	return barn.Put(tx, recipientPrefix+email.ID, email)
}

func markEmailSent(tx *barn.Tx, key string) error {
	tx.Delete(emailPrefix + key)
	return nil
}

// sendQueuedEmails sends queued emails until ctx is done. After a failed round it retries with exponential backoff.
func (m *Manager) sendQueuedEmails(ctx context.Context) {
	delivery.Loop{
		Send: func(ctx context.Context) (bool, error) { return true, m.flushEmailsAndWait(ctx) },
		Report: func(err error, delay time.Duration) {
			if err != nil {
				m.cfg.Log.Warn("failed to send job email, retrying", "err", err, "pause", delay)
			}
		},
		MinBackoff: initialBackoff,
		MaxBackoff: maxBackoff,
		After:      m.cfg.Clock.After,
	}.Run(ctx)
}

// flushEmailsAndWait sends the queued emails, and then waits until the queue changes.
func (m *Manager) flushEmailsAndWait(ctx context.Context) error {
	v, err := m.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	if err := m.flushEmails(ctx, v); err != nil {
		return err
	}
	w, err := m.cfg.Barn.Watch(ctx, emailPrefix, v.Cursor())
	if err == nil {
		_, _, err = w.Next(ctx)
	}
	if errors.Is(err, barn.ErrCompacted) {
		return nil
	}
	return err
}

// flushEmails sends the emails that are queued in v, and stops at the first temporary failure. If an email is
// rejected permanently, or fails and is older than maxRetryAge, it is dropped so that it does not block the queue.
func (m *Manager) flushEmails(ctx context.Context, v barn.View) (err error) {
	v.Range(emailPrefix, func(key string, value barn.Value) bool {
		var email Email
		if email, err = barn.Decode[Email](key, value); err == nil {
			err = m.sendEmail(ctx, v, email)
		}
		if _, permanent := errors.AsType[permanentError](err); err != nil && ctx.Err() == nil && (permanent || m.cfg.Clock.Now().Sub(email.Time) > maxRetryAge) {
			m.cfg.Log.Error("dropping undeliverable job email", "subject", email.Subject, "err", err)
			err = nil
		}
		if err == nil {
			err = m.propose(ctx, Principal, CmdEmailSent, "", strings.TrimPrefix(key, emailPrefix))
		}
		return err == nil
	})
	return err
}

// permanentError wraps a mail server's permanent rejection of a recipient.
type permanentError struct{ error }

func (r permanentError) Unwrap() error { return r.error }
