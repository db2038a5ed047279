package notices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// letterPrefix has the mail about batch jobs that is not sent yet, by its first receiver and its id. It lies outside
// prefix, so that an array with mail for each element does not wake the senders of all herds.
const letterPrefix = "/letter/"

const maxReceivers = 8

// Letter is one mail.
type Letter struct {
	ID      string    `json:"id"`
	To      []string  `json:"to"`
	Subject string    `json:"subject"`
	Text    string    `json:"text"`
	Time    time.Time `json:"time"`

	run string // for the audit record of the password's use
}

// JobAddresses completes the receivers of a job's mail, or says why the job cannot send mail to them.
func JobAddresses(r Reader, names []string) (addresses []string, why string, err error) {
	s, err := ReadMail(r, "")
	switch {
	case err != nil && !errors.Is(err, errs.NotFound):
		return nil, "", err
	case len(s.JobDomains) == 0:
		return nil, "no operator has set `runink notify mail-server --job-domains`", nil
	case len(names) > maxReceivers:
		return nil, fmt.Sprint("it names more than ", maxReceivers, " receivers"), nil
	}
	for _, name := range names {
		if name = strings.TrimSpace(name); !strings.Contains(name, "@") {
			name += "@" + s.JobDomains[0]
		}
		allowed := func(domain string) bool { return strings.HasSuffix(strings.ToLower(name), "@"+strings.ToLower(domain)) }
		if plainAddress("", "", name) != nil || !slices.ContainsFunc(s.JobDomains, allowed) {
			return nil, fmt.Sprintf("%.80q is not an address at %s", name, strings.Join(s.JobDomains, " or ")), nil
		}
		addresses = append(addresses, name)
	}
	return addresses, "", nil
}

// OweLetter has the leader send a letter. It drops the letter while the receiver has as many waiting as a herd may have notices.
func OweLetter(tx *barn.Tx, l Letter) error {
	waiting, of := 0, letterPrefix+l.To[0]+"/"
	tx.Range(of, func(string, barn.Value) bool {
		waiting++
		return waiting < maxOwed
	})
	if waiting == maxOwed {
		return nil
	}
	return store(tx, of+l.ID, l)
}

func posted(tx *barn.Tx, key string) error {
	tx.Delete(letterPrefix + key)
	return nil
}

// postLetters sends the letters until ctx ends. After a round with a failure it pauses, each time twice as long.
func (m *Manager) postLetters(ctx context.Context) {
	for pause := time.Duration(0); ctx.Err() == nil; {
		v, err := m.cfg.Barn.View(ctx, barn.Stale)
		if err == nil {
			err = m.postAll(ctx, v)
		}
		if err == nil {
			var w *barn.Watcher
			if w, err = m.cfg.Barn.Watch(ctx, letterPrefix, v.Cursor()); err == nil {
				_, _, err = w.Next(ctx)
			}
		}
		if err == nil || errors.Is(err, barn.ErrCompacted) || ctx.Err() != nil {
			pause = 0
			continue
		}
		pause = min(max(2*pause, firstPause), maxPause)
		m.cfg.Log.Warn("mail about jobs was not taken, and is sent again", "err", err, "pause", pause)
		select {
		case <-m.cfg.Clock.After(pause):
		case <-ctx.Done():
		}
	}
}

// postAll gives up a letter that the server refuses for good, or that is too old, so that it holds up no other.
func (m *Manager) postAll(ctx context.Context, v barn.View) (err error) {
	v.Range(letterPrefix, func(key string, value barn.Value) bool {
		var l Letter
		if l, err = decode[Letter](value); err == nil {
			err = m.deliver(ctx, v, l)
		}
		if _, final := errors.AsType[refusedForGood](err); err != nil && ctx.Err() == nil && (final || m.cfg.Clock.Now().Sub(l.Time) > keepTrying) {
			m.cfg.Log.Error("mail about a job is given up", "subject", l.Subject, "err", err)
			err = nil
		}
		if err == nil {
			err = m.propose(ctx, Principal, CmdPosted, "", strings.TrimPrefix(key, letterPrefix))
		}
		return err == nil
	})
	return err
}

// refusedForGood is the answer of a mail server that knows no such receiver.
type refusedForGood struct{ error }

func (r refusedForGood) Unwrap() error { return r.error }
