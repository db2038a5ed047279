package notices

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

const (
	mailKey     = prefix + "mail"
	mailTimeout = 30 * time.Second
	// implicitTLSPort is the port on which a connection starts with TLS (RFC 8314). Other ports use STARTTLS.
	implicitTLSPort = "465"
)

// MailServer is the SMTP server through which all herds' emails are sent.
type MailServer struct {
	Address string `json:"address"` // host:port
	From    string `json:"from"`
	User    string `json:"user,omitempty"` // empty for no authentication
	Herd    string `json:"herd,omitempty"` // the herd whose secret holds the password
	Secret  string `json:"secret,omitempty"`
	CA      string `json:"ca,omitempty"` // PEM; empty for the public root CAs
	// JobDomains lists the domains to which batch jobs may send email.
	JobDomains []string `json:"job_domains,omitempty"`
}

// ReadMail returns the mail server settings.
//
// Errors: NotFound.
func ReadMail(r barn.Reader, op string) (MailServer, error) {
	v, ok := r.Get(mailKey)
	if !ok {
		return MailServer{}, errs.E(errs.NotFound, op, "the cluster has no mail server").
			WithHint("ask an operator to configure one: runink notify mail-server smtp.example.com:587 --from runink@example.com")
	}
	return barn.Decode[MailServer](mailKey, v)
}

func (h Hooks) putMail(tx *barn.Tx, s MailServer) error {
	const op = "set mail server"
	tx.Audit(map[string]string{"server": s.Address, "from": s.From})
	if host, port, err := net.SplitHostPort(s.Address); err != nil || host == "" || port == "" {
		return errs.E(errs.Invalid, op, "%q is not HOST:PORT", s.Address).WithField("address").WithHint("use an address such as smtp.example.com:587")
	}
	if err := checkEmailAddress(op, "from", s.From); err != nil {
		return err
	}
	if len(s.JobDomains) > 0 && !tx.Has(feature.JobMail) {
		return errs.E(errs.Unimplemented, op, "job emails require state version 3").WithHint("upgrade all control nodes first")
	}
	if (s.User == "") != (s.Secret == "") {
		return errs.E(errs.Invalid, op, "the user and the password secret must be set together").WithField("secret").WithHint("specify both or neither")
	}
	if err := h.requireSecret(tx, op, s.Herd, s.Secret); err != nil {
		return err
	}
	return barn.Put(tx, mailKey, s)
}

// checkEmailAddress rejects anything other than a single email address without a display name.
func checkEmailAddress(op, field, text string) error {
	if a, err := mail.ParseAddress(text); err != nil || a.Address != text {
		return errs.E(errs.Invalid, op, "invalid email address %q", text).WithField(field).WithHint("use a plain address such as data@example.com")
	}
	return nil
}

// sendAsEmail sends a notification to a herd's email addresses.
func (m *Manager) sendAsEmail(ctx context.Context, v barn.View, settings *Settings, n Notice) error {
	topic, text := "herd "+n.Herd, n.Reason+"\n"
	if n.Run != "" {
		topic = n.Pipeline + " (" + n.Run + ", herd " + n.Herd + ")"
	}
	if n.NextStep != "" {
		text += "\nNext step: " + n.NextStep + "\n"
	}
	if link := m.cfg.Link(v, n.Run); link != "" {
		text += "\n" + link + "\n"
	}
	return m.sendEmail(ctx, v, Email{ID: n.ID + "." + n.Herd, To: settings.Mail, Subject: "Runink: " + n.Kind + ": " + topic, Text: text, Time: n.Time, run: n.Run})
}

// sendEmail submits an email to the mail server.
func (m *Manager) sendEmail(ctx context.Context, v barn.View, email Email) error {
	const op = "send mail"
	s, err := ReadMail(v, op)
	if err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(s.Address)
	if err != nil {
		return errs.E(errs.Corrupt, op, "%w", err)
	}
	roots, err := m.cfg.Roots(s.CA)
	if err != nil {
		return err
	}
	tlsConfig := &tls.Config{ServerName: host, RootCAs: roots, MinVersion: tls.VersionTLS12}
	dialer, err := m.cfg.Dialer(v, "", s.Address)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, mailTimeout)
	defer cancel()
	conn, err := dialer.Dial(ctx, s.Address)
	if errors.Is(err, errs.Denied) {
		return errs.E(errs.Denied, op, "mail server %s resolves to a local or cluster address", host).
			WithHint("if this is intended, ask an operator to configure the server by its IP address")
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if port == implicitTLSPort {
		conn = tls.Client(conn, tlsConfig)
	}
	if err := m.runSMTP(ctx, v, conn, s, host, port, tlsConfig, email); err != nil {
		if e, ok := errors.AsType[*textproto.Error](err); ok {
			return errs.E(errs.Conflict, op, "the mail server returned %d %s", e.Code, e.Msg)
		}
		if ctx.Err() != nil {
			return errs.E(errs.Timeout, op, "the mail server did not accept the message within %s", mailTimeout)
		}
		return errs.Wrap(op, err)
	}
	return nil
}

// runSMTP conducts the SMTP session (RFC 5321) on conn.
func (m *Manager) runSMTP(ctx context.Context, v barn.View, conn net.Conn, s MailServer, host, port string, tlsConfig *tls.Config, email Email) error {
	c, err := smtp.NewClient(conn, host)
	if err != nil {
		return err
	}
	if ok, _ := c.Extension("STARTTLS"); ok {
		if err := c.StartTLS(tlsConfig); err != nil {
			return err
		}
	} else if port != implicitTLSPort && !isLoopback(host) {
		return errs.E(errs.Denied, "", "the mail server does not support TLS").WithHint("use the server's TLS port, usually 465 or 587; notifications are never sent unencrypted")
	}
	if s.User != "" {
		password, err := m.cfg.Secret(ctx, s.Herd, s.Secret, email.run)
		if err != nil {
			return err
		}
		if err := c.Auth(smtp.PlainAuth("", s.User, strings.TrimRight(string(password), "\r\n"), host)); err != nil {
			return err
		}
	}
	if err := c.Mail(s.From); err != nil {
		return err
	}
	for _, to := range email.To {
		err := c.Rcpt(to)
		if e, ok := errors.AsType[*textproto.Error](err); ok && e.Code >= 500 {
			return permanentError{errs.E(errs.Conflict, "", "the mail server returned %d %s", e.Code, e.Msg)}
		} else if err != nil {
			return err
		}
	}
	w, err := c.Data()
	if err != nil {
		return err
	}
	if err := email.write(w, s.From); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	_ = c.Quit() // the server has already accepted the message
	return nil
}

func (l Email) write(w io.Writer, from string) error {
	subject := strings.Join(strings.Fields(l.Subject), " ") // a line break would start another header
	_, err := fmt.Fprintf(w, "From: %s\r\nTo: %s\r\nSubject: %s\r\nDate: %s\r\nMessage-ID: <%s@runink>\r\nAuto-Submitted: auto-generated\r\n"+
		"MIME-Version: 1.0\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n",
		from, strings.Join(l.To, ", "), mime.QEncoding.Encode("utf-8", subject), l.Time.Format(time.RFC1123Z), l.ID)
	if err != nil {
		return err
	}
	q := quotedprintable.NewWriter(w)
	_, err = io.WriteString(q, l.Text)
	return errors.Join(err, q.Close())
}
