package execstep

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"sync"

	"github.com/runink/runink/internal/egress/localproxy"
	"github.com/runink/runink/internal/errs"
)

// forwardsVariable holds a JSON object that maps each address of @egress to the port on 127.0.0.1 that leads there.
const forwardsVariable = "RUNINK_FORWARDS"

// gateway lets a step's processes reach the addresses of its @egress annotations. A slice has only a loopback
// interface, so the gateway listens there, and dials as a Go step does.
type gateway struct {
	env     []string // tells the processes where it listens
	closers []func() error
	serving sync.WaitGroup
}

// openGateway returns a gateway without listeners if the step has no @egress. The caller must close the gateway,
// also after an error.
func (s *step) openGateway() (*gateway, error) {
	g := &gateway{}
	if len(s.Block.Egress) == 0 {
		return g, nil
	}
	if err := g.listen(s); err != nil {
		return g, errs.WrapAs(errs.Unavailable, "set up egress", err)
	}
	return g, nil
}

func (g *gateway) listen(s *step) error {
	log := s.Ctx.Log().With("step", s.Block.Name)
	proxy := localproxy.Proxy{Dial: s.Ctx.Dial, Report: func(err error) { log.Warn("connection failed", "error", err) }}
	serve := func(f func(net.Listener) error) (*net.TCPAddr, error) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		g.closers = append(g.closers, l.Close)
		g.serving.Go(func() {
			if err := f(l); !errs.IsAny(err, net.ErrClosed, http.ErrServerClosed) {
				log.Error("the step can make no more connections", "error", err)
			}
		})
		return l.Addr().(*net.TCPAddr), nil
	}
	server := &http.Server{Handler: proxy.Handler()}
	g.closers = append(g.closers, server.Close)
	local, err := serve(server.Serve)
	if err != nil {
		return err
	}
	for _, name := range []string{"http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"} {
		g.env = append(g.env, name+"=http://"+local.String())
	}
	ports := map[string]int{}
	for _, text := range s.Block.Egress {
		address, err := s.Env.Expand(text)
		if err != nil {
			return err
		}
		if local, err = serve(func(l net.Listener) error { return proxy.Forward(l, address) }); err != nil {
			return err
		}
		ports[address] = local.Port
	}
	forwards, err := json.Marshal(ports)
	g.env = append(g.env, "no_proxy=", "NO_PROXY=", forwardsVariable+"="+string(forwards))
	return err
}

// close stops listening. The processes must have ended, which ends the tunnels of the HTTP proxy.
func (g *gateway) close() (err error) {
	for _, f := range g.closers {
		if closeErr := f(); !errors.Is(closeErr, net.ErrClosed) { // The server closes its own listener.
			err = errors.Join(err, closeErr)
		}
	}
	g.serving.Wait()
	return err
}
