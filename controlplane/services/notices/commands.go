package notices

import (
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
)

// Command kinds. All are at version 1.
const (
	CmdPut        = "notices.put"
	CmdDelete     = "notices.delete"
	CmdDelivered  = "notices.taken"
	CmdDrop       = "notices.give_up"
	CmdConditions = "notices.tell"
	CmdMail       = "notices.mail"
	CmdEmailSent  = "notices.posted"
)

// Principal is the principal of the commands that the leader proposes itself.
const Principal = "system:notices"

// maxQueued limits the notifications queued for one herd while its receiver is unavailable.
const maxQueued = 1000

// Hooks lets the command handlers read tables that other packages own.
type Hooks struct {
	HerdExists func(tx *barn.Tx, herd string) bool
	Egress     func(tx *barn.Tx, herd string) (egress.Rules, error)
	HasSecret  func(tx *barn.Tx, herd, path string) (bool, error)
}

// Register adds the package's commands to a registry.
func Register(reg *barn.Registry, h Hooks) {
	reg.Handle(CmdPut, 1, barn.JSONAction(h.put))
	reg.Handle(CmdDelete, 1, barn.JSONAction(remove))
	reg.Handle(CmdDelivered, 1, barn.JSONAction(markDelivered), barn.Unaudited())
	reg.Handle(CmdDrop, 1, barn.JSONAction(dropNotification))
	reg.Handle(CmdMail, 1, barn.JSONAction(h.putMail))
	reg.Handle(CmdEmailSent, 1, barn.JSONAction(markEmailSent), barn.Unaudited())
	reg.Handle(CmdConditions, 1, barn.JSONAction(applyConditions), barn.Unaudited())
}

// change is the payload of CmdDelete, CmdDelivered and CmdDrop.
type change struct {
	Herd string `json:"herd"`
	ID   string `json:"id,omitempty"` // notification ID
	Why  string `json:"why,omitempty"`
}

// put stores a herd's notification settings. The audit record includes only the webhook's host and port, because the
// rest of the URL may be secret.
func (h Hooks) put(tx *barn.Tx, s Settings) error {
	const op = "configure notifications"
	tx.Audit(map[string]string{"herd": s.Herd})
	if !h.HerdExists(tx, s.Herd) {
		return errs.E(errs.NotFound, op, "herd %q not found", s.Herd).WithField("herd").WithHint("list the herds with `runink herd list`")
	}
	if slices.Contains(s.Kinds, Late) != (s.LateAfter > 0) {
		return errs.E(errs.Invalid, op, "the late event and its time limit must be set together").WithField("late").WithHint("use the form --on late=2h")
	}
	if (s.Webhook == "") == (len(s.Mail) == 0) {
		return errs.E(errs.Invalid, op, "notifications need either a webhook or email addresses").WithField("webhook").WithHint("specify exactly one of --webhook and --mail")
	}
	if len(s.Mail) > 0 {
		return s.putEmailSettings(tx, op)
	}
	_, address, err := parseWebhook(s.Webhook)
	if err != nil {
		return err
	}
	tx.Audit(map[string]string{"receiver": address})
	rules, err := h.Egress(tx, s.Herd)
	if err != nil {
		return err
	}
	if !rules.AllowsAtSubmission(address) {
		return errs.E(errs.Denied, op, "herd %s may not connect to %s", s.Herd, address).WithField("webhook").
			WithHint("%s", egress.AllowHint(s.Herd, address))
	}
	if err := h.requireSecret(tx, op, s.Herd, s.Secret); err != nil {
		return err
	}
	return barn.Put(tx, herdPrefix+s.Herd, s)
}

// putEmailSettings is the part of put for a herd that is notified by email.
func (s Settings) putEmailSettings(tx *barn.Tx, op string) error {
	tx.Audit(map[string]string{"receiver": strings.Join(s.Mail, " ")})
	if s.Secret != "" || s.CA != "" {
		return errs.E(errs.Invalid, op, "a secret and CA certificates apply only to webhooks").WithField("secret").WithHint("omit them when using --mail")
	}
	for _, a := range s.Mail {
		if err := checkEmailAddress(op, "mail", a); err != nil {
			return err
		}
	}
	if _, err := ReadMail(tx, op); err != nil {
		return err
	}
	return barn.Put(tx, herdPrefix+s.Herd, s)
}

func remove(tx *barn.Tx, c change) error {
	tx.Audit(map[string]string{"herd": c.Herd})
	if _, err := Read(tx, "remove notification settings", c.Herd); err != nil {
		return err
	}
	tx.Delete(herdPrefix + c.Herd)
	tx.Delete(reportedPrefix + c.Herd)
	tx.DeleteAll(queuePrefix + c.Herd + "/")
	return nil
}

// Enqueue queues a notification if its herd subscribes to that kind. It must be called in the same log entry as the
// event that the notification reports.
func Enqueue(tx *barn.Tx, n Notice) error {
	if _, ok := tx.Get(herdPrefix + n.Herd); !ok {
		return nil
	}
	s, err := Read(tx, "queue notification", n.Herd)
	if err != nil || !slices.Contains(s.Kinds, n.Kind) {
		return err
	}
	_, queued, err := nextQueued(tx, n.Herd, "")
	if err != nil {
		return err
	}
	if queued >= maxQueued {
		return s.recordLost(tx, "the notification queue was full")
	}
	return barn.Put(tx, queuePrefix+n.Herd+"/"+n.ID, n)
}

func markDelivered(tx *barn.Tx, c change) error {
	tx.Delete(queuePrefix + c.Herd + "/" + c.ID)
	return nil
}

func dropNotification(tx *barn.Tx, c change) error {
	tx.Audit(map[string]string{"herd": c.Herd, "notice": c.ID, "why": c.Why})
	key := queuePrefix + c.Herd + "/" + c.ID
	if _, ok := tx.Get(key); !ok {
		return nil
	}
	tx.Delete(key)
	s, err := Read(tx, "drop notification", c.Herd)
	if err != nil {
		return err
	}
	return s.recordLost(tx, c.Why)
}

// recordLost counts a notification that will never be delivered.
func (s Settings) recordLost(tx *barn.Tx, reason string) error {
	s.DroppedCount, s.DropReason = s.DroppedCount+1, reason
	return barn.Put(tx, herdPrefix+s.Herd, s)
}

// requireSecret returns errs.NotFound unless path is empty or the herd has that secret.
func (h Hooks) requireSecret(tx *barn.Tx, op, herd, path string) error {
	if path == "" {
		return nil
	}
	if ok, err := h.HasSecret(tx, herd, path); err != nil || ok {
		return err
	}
	return errs.E(errs.NotFound, op, "herd %s has no secret %q", herd, path).WithField("secret").WithHint("runink secret put --herd %s %s", herd, path)
}
