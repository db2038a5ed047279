package notices

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
)

// Kinds of commands, all of version 1.
const (
	CmdPut    = "notices.put"
	CmdDelete = "notices.delete"
	CmdTaken  = "notices.taken"
	CmdGiveUp = "notices.give_up"
	CmdTell   = "notices.tell"
	CmdMail   = "notices.mail"
	CmdPosted = "notices.posted"
)

// Principal is whose name the leader's own commands carry.
const Principal = "system:notices"

// maxOwed bounds what is kept for one herd while its receiver is away.
const maxOwed = 1000

// Hooks read the tables of other owners, in handlers.
type Hooks struct {
	HerdExists func(tx *barn.Tx, herd string) bool
	Egress     func(tx *barn.Tx, herd string) (egress.Rules, error)
	HasSecret  func(tx *barn.Tx, herd, path string) (bool, error)
}

// Register adds the package's commands to a registry.
func Register(reg *barn.Registry, h Hooks) {
	reg.Handle(CmdPut, 1, handler(h.put), barn.Since(2))
	reg.Handle(CmdDelete, 1, handler(remove), barn.Since(2))
	reg.Handle(CmdTaken, 1, handler(taken), barn.Since(2), barn.Unaudited())
	reg.Handle(CmdGiveUp, 1, handler(giveUp), barn.Since(2))
	reg.Handle(CmdMail, 1, handler(h.putMail), barn.Since(2))
	reg.Handle(CmdPosted, 1, handler(posted), barn.Since(3), barn.Unaudited())
	reg.Handle(CmdTell, 1, handler(tell), barn.Since(2), barn.Unaudited())
}

// change is the payload of the commands but CmdPut.
type change struct {
	Herd string `json:"herd"`
	ID   string `json:"id,omitempty"` // of a notice
	Why  string `json:"why,omitempty"`
}

// put sets where a herd's notices go. The audit log has the receiver's host only: the rest of a URL may be a secret.
func (h Hooks) put(tx *barn.Tx, s Settings) error {
	const op = "set notices"
	tx.Audit(map[string]string{"herd": s.Herd})
	if !h.HerdExists(tx, s.Herd) {
		return errs.E(errs.NotFound, op, "there is no herd %q", s.Herd).WithField("herd").WithHint("`runink herd list` shows them")
	}
	if slices.Contains(s.On, Late) != (s.Late > 0) {
		return errs.E(errs.Invalid, op, "late and the time after which a run is late go together").WithField("late").WithHint("--on late=2h")
	}
	if (s.Webhook == "") == (len(s.Mail) == 0) {
		return errs.E(errs.Invalid, op, "notices go to a webhook or to mail addresses").WithField("webhook").WithHint("give one of --webhook and --mail")
	}
	if len(s.Mail) > 0 {
		return s.putMailed(tx, op)
	}
	_, address, err := receiver(s.Webhook)
	if err != nil {
		return err
	}
	tx.Audit(map[string]string{"receiver": address})
	rules, err := h.Egress(tx, s.Herd)
	if err != nil {
		return err
	}
	if !rules.May(address) {
		return errs.E(errs.Denied, op, "herd %s may not connect to %s", s.Herd, address).WithField("webhook").
			WithHint("%s", egress.Command(s.Herd, address))
	}
	if s.Secret != "" {
		if ok, err := h.HasSecret(tx, s.Herd, s.Secret); err != nil {
			return err
		} else if !ok {
			return errs.E(errs.NotFound, op, "herd %s has no secret %q", s.Herd, s.Secret).WithField("secret").
				WithHint("runink secret put --herd %s %s", s.Herd, s.Secret)
		}
	}
	return store(tx, herdPrefix+s.Herd, s)
}

// putMailed is put for a herd that gets mail.
func (s Settings) putMailed(tx *barn.Tx, op string) error {
	tx.Audit(map[string]string{"receiver": strings.Join(s.Mail, " ")})
	if s.Secret != "" || s.CA != "" {
		return errs.E(errs.Invalid, op, "a secret and authorities are for webhooks").WithField("secret").WithHint("leave them out")
	}
	for _, a := range s.Mail {
		if err := plainAddress(op, "mail", a); err != nil {
			return err
		}
	}
	if _, err := ReadMail(tx, op); err != nil {
		return err
	}
	return store(tx, herdPrefix+s.Herd, s)
}

func remove(tx *barn.Tx, c change) error {
	tx.Audit(map[string]string{"herd": c.Herd})
	if _, err := Read(tx, "remove notices", c.Herd); err != nil {
		return err
	}
	tx.Delete(herdPrefix + c.Herd)
	tx.Delete(toldPrefix + c.Herd)
	tx.Range(owedPrefix+c.Herd+"/", func(key string, _ barn.Value) bool {
		tx.Delete(key)
		return true
	})
	return nil
}

// Owe has a notice sent, if its herd wants it. It is called in the entry that the notice is about.
func Owe(tx *barn.Tx, n Notice) error {
	if _, ok := tx.Get(herdPrefix + n.Herd); !ok {
		return nil
	}
	s, err := Read(tx, "write notice", n.Herd)
	if err != nil || !slices.Contains(s.On, n.Kind) {
		return err
	}
	_, all, err := owed(tx, n.Herd, "")
	if err != nil {
		return err
	}
	if all >= maxOwed {
		return s.lose(tx, "more notices waited for the receiver than are kept")
	}
	return store(tx, owedPrefix+n.Herd+"/"+n.ID, n)
}

func taken(tx *barn.Tx, c change) error {
	tx.Delete(owedPrefix + c.Herd + "/" + c.ID)
	return nil
}

func giveUp(tx *barn.Tx, c change) error {
	tx.Audit(map[string]string{"herd": c.Herd, "notice": c.ID, "why": c.Why})
	key := owedPrefix + c.Herd + "/" + c.ID
	if _, ok := tx.Get(key); !ok {
		return nil
	}
	tx.Delete(key)
	s, err := Read(tx, "give up notice", c.Herd)
	if err != nil {
		return err
	}
	return s.lose(tx, c.Why)
}

// lose counts a notice that its receiver will not get.
func (s Settings) lose(tx *barn.Tx, why string) error {
	s.Lost, s.LostWhy = s.Lost+1, why
	return store(tx, herdPrefix+s.Herd, s)
}

func store(tx *barn.Tx, key string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return errs.E(errs.Internal, "write notices", "%w", err)
	}
	tx.Put(key, data)
	return nil
}

// handler adapts a function of a typed payload to Barn.
func handler[P any](fn func(tx *barn.Tx, p P) error) barn.Handler {
	return func(tx *barn.Tx, _ barn.Meta, payload []byte) ([]byte, error) {
		var p P
		if err := json.Unmarshal(payload, &p); err != nil {
			return nil, errs.E(errs.Corrupt, "decode command", "%w", err)
		}
		return []byte("{}"), fn(tx, p)
	}
}
