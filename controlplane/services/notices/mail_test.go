package notices

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"strings"
	"testing"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// letterBox is an SMTP server with STARTTLS that wants a login, and refuses the first mail.
type letterBox struct {
	t       *testing.T
	secure  *tls.Config
	refused bool
	letters chan string
}

func (b *letterBox) serve(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return // the test is over
		}
		b.converse(c)
		c.Close()
	}
}

func (b *letterBox) converse(c net.Conn) {
	r := bufio.NewReader(c)
	say := func(line string) { fmt.Fprint(c, line+"\r\n") }
	say("220 box")
	var to []string
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		_, encrypted := c.(*tls.Conn)
		switch verb, rest, _ := strings.Cut(strings.TrimSpace(line), " "); {
		case verb == "EHLO" && encrypted:
			say("250-box\r\n250 AUTH PLAIN")
		case verb == "EHLO":
			say("250-box\r\n250 STARTTLS")
		case verb == "STARTTLS":
			say("220 go on")
			c = tls.Server(c, b.secure)
			r = bufio.NewReader(c)
		case !encrypted:
			b.t.Errorf("in the clear: %s", line)
			return
		case verb == "AUTH":
			if want := "PLAIN " + base64.StdEncoding.EncodeToString([]byte("\x00ann\x00key")); rest != want {
				b.t.Errorf("login by %s, want %s", rest, want)
			}
			say("235 hello")
		case verb == "RCPT":
			to = append(to, rest)
			say("250 ok")
		case verb == "DATA" && !b.refused:
			b.refused = true
			say("451 4.3.0 later")
		case verb == "DATA":
			say("354 go on")
			text := strings.Join(to, " ") + "\n"
			for line = ""; line != ".\r\n"; text += line {
				if line, err = r.ReadString('\n'); err != nil {
					return
				}
			}
			say("250 taken")
			b.letters <- text
		case verb == "QUIT":
			say("221 bye")
			return
		default:
			say("250 ok")
		}
	}
}

// A herd gets mail through the server that an operator named, also if that refuses at first.
func TestMail(t *testing.T) {
	w := newWorld(t)
	cert := newReceiver(t, nil)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	box := &letterBox{t: t, secure: &tls.Config{Certificates: cert.TLS.Certificates}, letters: make(chan string, 1)}
	go box.serve(l)

	put := &apiv1.PutNoticesRequest{Herd: "shop", On: []string{Failed}, Mail: []string{"ann@example.org", "bob@example.org"}}
	if _, err := w.m.Put(t.Context(), "key:1", put); !errors.Is(err, errs.NotFound) || !strings.Contains(errs.HintOf(err), "notify mail-server") {
		t.Errorf("mail without a server: %v", err)
	}
	server := &apiv1.MailServer{Address: l.Addr().String(), From: "Runink <runink@example.org>", User: "ann", Herd: "lab", Secret: "hook", Ca: cert.ca()}
	if _, err := w.m.SetMail(t.Context(), "operator:1", &apiv1.SetMailServerRequest{Server: server}); !errors.Is(err, errs.Invalid) {
		t.Errorf("a sender with a name: %v", err)
	}
	server.From = "runink@example.org"
	if _, err := w.m.SetMail(t.Context(), "operator:1", &apiv1.SetMailServerRequest{Server: server}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.m.Put(t.Context(), "key:1", put); err != nil {
		t.Fatal(err)
	}
	w.lead()
	w.owe("shop", "r1")
	to, text, _ := strings.Cut(<-box.letters, "\n")
	letter, err := mail.ReadMessage(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	subject, err := new(mime.WordDecoder).DecodeHeader(letter.Header.Get("Subject"))
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(quotedprintable.NewReader(letter.Body))
	if err != nil {
		t.Fatal(err)
	}
	if to != "TO:<ann@example.org> TO:<bob@example.org>" || subject != "Runink: failed: sales (r1, herd shop)" ||
		!strings.Contains(string(body), "slice a: exit") || !strings.Contains(string(body), "https://n1/ui/runs/r1") {
		t.Errorf("to %s, about %s:\n%s", to, subject, body)
	}
	w.settled("shop", none)
}
