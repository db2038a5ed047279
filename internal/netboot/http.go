package netboot

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"strings"
	"time"

	"golang.org/x/net/netutil"

	"github.com/runink/runink/internal/errs"
)

// Bounds on HTTP. Each connection has one request, so that they bound how long one is held.
const (
	httpConns  = 256
	httpEach   = 16                      // connections of one client; a machine has one or two
	httpHeader = 10 * time.Second        // for a request
	askTimeout = 20 * time.Second        // for Config.Ask: iPXE gives up on a silent server some time after
	httpAnswer = askTimeout + httpHeader // for an answer that is no file
	httpStall  = time.Minute             // for one piece of a file
	httpRate   = 32 << 10                // bytes a second of a file: less than each of httpConns machines gets of 100 Mbit/s
)

// web is the HTTP side.
type web struct {
	base   string // URL without a path
	images *images
	signed *signedImage // in place of images, more and ask
	more   []string     // words for every machine's kernel
	ask    func(context.Context, Request) (Answer, error)
	log    *slog.Logger
	waits  news
	conns  tally
}

func (h *web) handler() http.Handler {
	if h.signed != nil {
		return h.signedHandler()
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /boot.ipxe", h.first)
	mux.HandleFunc("GET /machine", h.machine)
	mux.HandleFunc("GET /sha256/{digest}/{name}", h.blob)
	return mux
}

// first is the script that every iPXE gets.
func (h *web) first(w http.ResponseWriter, _ *http.Request) { h.script(w, firstScript(h.base)) }

// script writes a script, which nobody may keep: it may hold a token.
func (h *web) script(w http.ResponseWriter, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=us-ascii")
	w.Header().Set("Cache-Control", "no-store")
	if _, err := io.WriteString(w, text); err != nil {
		h.log.Debug("script not sent", "err", err)
	}
}

var (
	macForm  = regexp.MustCompile(`^[0-9A-Fa-f]{2}([:-][0-9A-Fa-f]{2}){5}$`)
	uuidForm = regexp.MustCompile(`^([0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12})?$`)
)

// readMachine reads who asks. Whether there is such a machine is not for us to say.
func readMachine(r *http.Request) (Machine, error) {
	q := r.URL.Query()
	firmware, ok := firmwareFrom(q.Get("platform"))
	m := Machine{MAC: strings.ToLower(strings.ReplaceAll(q.Get("mac"), "-", ":")), UUID: strings.ToLower(q.Get("uuid")), Firmware: firmware}
	if strings.Trim(m.UUID, "0-") == "" || strings.Trim(m.UUID, "f-") == "" {
		m.UUID = "" // how firmware says that it has none
	}
	const op = "read machine"
	switch {
	case !ok:
		return m, errs.E(errs.Invalid, op, "it is neither efi nor pcbios").WithField("platform")
	case !macForm.MatchString(m.MAC):
		return m, errs.E(errs.Invalid, op, "it is no MAC address").WithField("mac")
	case !uuidForm.MatchString(m.UUID):
		return m, errs.E(errs.Invalid, op, "it is no UUID").WithField("uuid")
	}
	return m, nil
}

// machine answers with what a machine boots now. The token in it is minted for this answer.
func (h *web) machine(w http.ResponseWriter, r *http.Request) {
	m, err := readMachine(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	log := h.log.With("mac", m.MAC, "uuid", m.UUID, "firmware", m.Firmware, "address", r.RemoteAddr)
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // which is the server's own word
	// Whoever asks for an answer gets a token with it: what could be wrong is found out before.
	img, cannot := h.images.present()
	a, err := h.ask(ctx, Request{Machine: m, Address: host, CannotInstall: cannot})
	if err == nil && a.Words == nil {
		if why := strings.Join(a.Say, "; "); h.waits.of(m.MAC, why) {
			log.Info("a machine waits", "why", why)
		}
		h.script(w, waitScript(h.base, m, a))
		return
	}
	var text string
	if err == nil && installs(a.Words) {
		if err = cannot; err == nil { // who is told that it cannot may answer so all the same
			img, err = h.images.forInstall(img)
		}
	}
	if err == nil {
		text, err = bootScript(h.base, m, img, a, h.more)
	}
	if err != nil {
		// The machine's screen is where somebody looks.
		if h.waits.of(m.MAC, err.Error()) {
			log.Warn("a machine cannot be booted now", "err", err, "hint", errs.HintOf(err))
		}
		h.script(w, waitScript(h.base, m, Answer{Say: []string{err.Error(), errs.HintOf(err), "this machine asks again"}}))
		return
	}
	h.waits.of(m.MAC, "")
	log.Info("a machine boots", "node", a.Node)
	h.script(w, text)
}

// blob serves a file under its digest, whole or in parts.
func (h *web) blob(w http.ResponseWriter, r *http.Request) {
	data, done, ok := h.images.open(r.PathValue("digest"), r.PathValue("name"))
	if !ok {
		http.Error(w, "there is no such file, or no more; the machine's script names the present ones", http.StatusNotFound)
		return
	}
	defer done()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	w.Header().Set("ETag", `"`+r.PathValue("digest")+`"`)
	serveFile(w, r, data)
}

func serveFile(w http.ResponseWriter, r *http.Request, data *io.SectionReader) {
	until := time.Now().Add(httpStall + time.Duration(data.Size()/httpRate)*time.Second)
	http.ServeContent(&unstalled{w: w, c: http.NewResponseController(w), until: until}, r, "", time.Time{}, data)
}

// unstalled gives each piece of an answer its own time, and all of them an end: a client may be
// slow, but not gone. It is no io.ReaderFrom, which would be one piece.
type unstalled struct {
	w     http.ResponseWriter
	c     *http.ResponseController
	until time.Time
}

func (u *unstalled) Header() http.Header    { return u.w.Header() }
func (u *unstalled) WriteHeader(status int) { u.w.WriteHeader(status) }

func (u *unstalled) Write(p []byte) (int, error) {
	end := time.Now().Add(httpStall)
	if end.After(u.until) {
		end = u.until
	}
	if err := u.c.SetWriteDeadline(end); err != nil {
		return 0, err
	}
	return u.w.Write(p)
}

// share closes the connections that a client has beyond its share.
func (h *web) share(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		if h.conns.add(c.RemoteAddr(), 1) > httpEach {
			_ = c.Close() // its end is told here too
		}
	case http.StateClosed:
		h.conns.add(c.RemoteAddr(), -1)
	}
}

// serve answers on l until stop is closed; transfers under way are cut then.
func (h *web) serve(stop <-chan struct{}, l net.Listener) error {
	s := &http.Server{
		Handler: h.handler(), ReadTimeout: httpHeader, WriteTimeout: httpAnswer, MaxHeaderBytes: 8 << 10,
		ConnState: h.share, ErrorLog: slog.NewLogLogger(h.log.Handler(), slog.LevelDebug),
	}
	s.SetKeepAlivesEnabled(false)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(netutil.LimitListener(l, httpConns)) }()
	select {
	case err := <-ended:
		return errs.E(errs.Internal, "serve HTTP", "%w", err)
	case <-stop:
		err := s.Close()
		<-ended
		return err
	}
}
