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

// HTTP limits. Each connection carries one request, so the timeouts also limit how long a connection stays open.
const (
	httpMaxConns        = 256
	httpConnsPerClient  = 16                              // a machine normally uses one or two
	httpRequestTimeout  = 10 * time.Second                // for reading a request
	askTimeout          = 20 * time.Second                // for Config.Ask; iPXE gives up on a silent server somewhat later
	httpResponseTimeout = askTimeout + httpRequestTimeout // for a response other than a file
	httpStallTimeout    = time.Minute                     // for each write of a file transfer
	httpMinRate         = 32 << 10                        // bytes per second; below an equal share of 100 Mbit/s among httpMaxConns machines
)

// httpServer serves boot scripts and images.
type httpServer struct {
	base      string // URL without a path
	images    *imageCache
	signed    *signedImage // if set, images, extraArgs and ask are not used
	extraArgs []string     // kernel arguments for every machine
	ask       func(context.Context, Request) (Answer, error)
	describe  func(context.Context) (Cluster, error)
	boots     bootCounter
	log       *slog.Logger
	waits     waitTracker
	conns     clientCounter
}

func (h *httpServer) handler() http.Handler {
	if h.signed != nil {
		return h.signedHandler()
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /boot.ipxe", h.handleFirstScript)
	mux.HandleFunc("GET /machine", h.handleMachine)
	mux.HandleFunc("GET "+clusterPath, h.handleCluster)
	mux.HandleFunc("GET /sha256/{digest}/{name}", h.handleBlob)
	return mux
}

// handleFirstScript serves the initial script, which is the same for every machine.
func (h *httpServer) handleFirstScript(w http.ResponseWriter, _ *http.Request) {
	h.writeScript(w, firstScript(h.base))
}

// writeScript sends a script. It forbids caching, because the script may contain a token.
func (h *httpServer) writeScript(w http.ResponseWriter, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=us-ascii")
	w.Header().Set("Cache-Control", "no-store")
	if _, err := io.WriteString(w, text); err != nil {
		h.log.Debug("cannot send script", "err", err)
	}
}

var (
	macPattern  = regexp.MustCompile(`^[0-9A-Fa-f]{2}([:-][0-9A-Fa-f]{2}){5}$`)
	uuidPattern = regexp.MustCompile(`^([0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12})?$`)
)

// readMachine parses the client's identity from the request. It does not check that the machine is known.
func readMachine(r *http.Request) (Machine, error) {
	q := r.URL.Query()
	firmware, ok := firmwareFrom(q.Get("platform"))
	m := Machine{MAC: strings.ToLower(strings.ReplaceAll(q.Get("mac"), "-", ":")), UUID: strings.ToLower(q.Get("uuid")), Firmware: firmware}
	if strings.Trim(m.UUID, "0-") == "" || strings.Trim(m.UUID, "f-") == "" {
		m.UUID = "" // firmware without a UUID reports all zeros or all ones
	}
	const op = "parse machine identity"
	switch {
	case !ok:
		return m, errs.E(errs.Invalid, op, "must be efi or pcbios").WithField("platform")
	case !macPattern.MatchString(m.MAC):
		return m, errs.E(errs.Invalid, op, "not a MAC address").WithField("mac")
	case !uuidPattern.MatchString(m.UUID):
		return m, errs.E(errs.Invalid, op, "not a UUID").WithField("uuid")
	}
	return m, nil
}

// handleMachine serves the script for a specific machine. The token in the script is minted for this response.
func (h *httpServer) handleMachine(w http.ResponseWriter, r *http.Request) {
	m, err := readMachine(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	log := h.log.With("mac", m.MAC, "uuid", m.UUID, "firmware", m.Firmware, "address", r.RemoteAddr)
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // net/http sets RemoteAddr, so it is valid
	// Check whether an install is possible before calling Config.Ask, because that call mints a token, which would
	// otherwise be wasted.
	img, installErr := h.images.current()
	a, err := h.ask(ctx, Request{Machine: m, Address: host, CannotInstall: installErr})
	if err == nil && a.KernelArgs == nil {
		if reason := strings.Join(a.Messages, "; "); h.waits.update(m.MAC, reason) {
			log.Info("machine is waiting", "why", reason)
		}
		h.writeScript(w, waitScript(h.base, m, a))
		return
	}
	var text string
	if err == nil && requestsInstall(a.KernelArgs) {
		if err = installErr; err == nil { // Ask may request an install despite CannotInstall
			img, err = h.images.forInstall(img)
		}
	}
	if err == nil {
		text, err = bootScript(h.base, m, img, a, h.extraArgs, h.originArgs(m))
	}
	if err != nil {
		// Show the error on the machine's screen, where the operator is looking.
		if h.waits.update(m.MAC, err.Error()) {
			log.Warn("cannot boot machine", "err", err, "hint", errs.HintOf(err))
		}
		h.writeScript(w, waitScript(h.base, m, Answer{Messages: []string{err.Error(), errs.HintOf(err), "this machine will retry"}}))
		return
	}
	h.waits.update(m.MAC, "")
	log.Info("booting machine", "node", a.Node)
	h.writeScript(w, text)
}

// handleBlob serves a file by digest. It supports range requests.
func (h *httpServer) handleBlob(w http.ResponseWriter, r *http.Request) {
	data, done, ok := h.images.open(r.PathValue("digest"), r.PathValue("name"))
	if !ok {
		http.Error(w, "file not found or no longer served; the machine's script lists the current files", http.StatusNotFound)
		return
	}
	defer done()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	w.Header().Set("ETag", `"`+r.PathValue("digest")+`"`)
	serveFile(w, r, data)
}

func serveFile(w http.ResponseWriter, r *http.Request, data *io.SectionReader) {
	deadline := time.Now().Add(httpStallTimeout + time.Duration(data.Size()/httpMinRate)*time.Second)
	http.ServeContent(&deadlineWriter{w: w, c: http.NewResponseController(w), deadline: deadline}, r, "", time.Time{}, data)
}

// deadlineWriter sets a deadline for each write, capped by a deadline for the entire response. This tolerates slow
// clients but drops dead ones. It deliberately does not implement io.ReaderFrom, which would send the file as a
// single write.
type deadlineWriter struct {
	w        http.ResponseWriter
	c        *http.ResponseController
	deadline time.Time
}

func (u *deadlineWriter) Header() http.Header    { return u.w.Header() }
func (u *deadlineWriter) WriteHeader(status int) { u.w.WriteHeader(status) }

func (u *deadlineWriter) Write(p []byte) (int, error) {
	end := time.Now().Add(httpStallTimeout)
	if end.After(u.deadline) {
		end = u.deadline
	}
	if err := u.c.SetWriteDeadline(end); err != nil {
		return 0, err
	}
	return u.w.Write(p)
}

// limitClientConns closes any connection that exceeds the per-client limit.
func (h *httpServer) limitClientConns(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		if h.conns.add(c.RemoteAddr(), 1) > httpConnsPerClient {
			_ = c.Close() // StateClosed follows and decrements the count
		}
	case http.StateClosed:
		h.conns.add(c.RemoteAddr(), -1)
	}
}

// serve serves HTTP on l until stop is closed, and then aborts any transfers in progress.
func (h *httpServer) serve(stop <-chan struct{}, l net.Listener) error {
	s := &http.Server{
		Handler: h.handler(), ReadTimeout: httpRequestTimeout, WriteTimeout: httpResponseTimeout, MaxHeaderBytes: 8 << 10,
		ConnState: h.limitClientConns, ErrorLog: slog.NewLogLogger(h.log.Handler(), slog.LevelDebug),
	}
	s.SetKeepAlivesEnabled(false)
	serveErr := make(chan error, 1)
	go func() { serveErr <- s.Serve(netutil.LimitListener(l, httpMaxConns)) }()
	select {
	case err := <-serveErr:
		return errs.E(errs.Internal, "serve HTTP", "%w", err)
	case <-stop:
		err := s.Close()
		<-serveErr
		return err
	}
}
