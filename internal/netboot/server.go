package netboot

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4/server4"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/uki"
)

// Ports that machines expect things at.
const (
	portDHCP   = 67
	portClient = 68
	portTFTP   = 69
	portPXE    = 4011
)

// DefaultHTTPPort is where scripts and images are served.
const DefaultHTTPPort = nodecfg.PortNetboot

// DefaultIPXE is where Debian's package ipxe has its files.
const DefaultIPXE = "/usr/lib/ipxe"

// Config says what to serve, and where. Everything without "optional" is required. If Image is the folder of
// a signed image, IPXE, Append and Ask are not used.
type Config struct {
	// Address is of an interface of this host: machines on its network are served.
	Address netip.Addr
	// HTTPPort is of scripts and images; optional, DefaultHTTPPort.
	HTTPPort uint16
	Image    string // folder with vmlinuz, initramfs.cpio.zst and SHA256SUMS, such as a medium's nodedisk.BootDir
	IPXE     string // folder with undionly.kpxe and snponly.efi; optional, DefaultIPXE
	// Append are words for every machine's kernel command line; optional. None of them is one
	// that an answer may have: a node takes no key twice.
	Append []string
	// Ask says what a machine boots as. It is called once a boot, and may take a while.
	Ask func(context.Context, Request) (Answer, error)
	Log *slog.Logger // optional
}

// Server has its files read and its ports open.
type Server struct {
	proxy  *proxy
	tftp   *tftpFiles
	web    *web
	log    *slog.Logger
	dhcp   *net.UDPConn   // port 67
	pxe    *net.UDPConn   // port 4011
	first  net.PacketConn // TFTP
	listen net.Listener   // HTTP
	nic    *net.Interface
}

// Open reads the files and opens the ports: whatever can be wrong shows here.
//
// Errors: Invalid (the address), NotFound (image, iPXE), Corrupt (image), Denied (it needs
// root, or CAP_NET_BIND_SERVICE), Conflict (a port is taken).
func Open(cfg Config) (_ *Server, err error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	own := cfg.Log // for what no stranger can cause
	cfg.Log = newScarce(own.Handler())
	if cfg.HTTPPort == 0 {
		cfg.HTTPPort = DefaultHTTPPort
	}
	if cfg.IPXE == "" {
		cfg.IPXE = DefaultIPXE
	}
	nic, err := InterfaceOf(cfg.Address)
	if err != nil {
		return nil, err
	}
	s := &Server{log: cfg.Log, nic: nic}
	base := "http://" + netip.AddrPortFrom(cfg.Address, cfg.HTTPPort).String()
	s.proxy = &proxy{self: cfg.Address, script: base + "/boot.ipxe"}
	s.web = &web{base: base, more: cfg.Append, ask: cfg.Ask, log: cfg.Log}
	if uki.In(cfg.Image) {
		err = s.openSigned(cfg.Image, own)
	} else if s.tftp, err = readIPXE(cfg.IPXE, cfg.Log); err == nil {
		s.web.images, err = openImages(cfg.Image, own)
	}
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if other := alsoAnswers(nic, cfg.Address); other != "" {
		own.Warn("another interface is on the machines' network and answers for this address; what comes by it is not heard",
			"address", cfg.Address, "interface", nic.Name, "other", other, "hint", "sysctl net.ipv4.conf.all.arp_ignore=1")
	}
	// All sockets are the interface's. Broadcasts of machines that have no address yet come to no
	// address of ours. And Linux takes what is for an address of one interface by any other, where
	// strangers may be whom scripts with tokens are not for.
	for _, x := range []struct {
		conn **net.UDPConn
		port int
	}{{&s.dhcp, portDHCP}, {&s.pxe, portPXE}} {
		if err := free(x.port); err != nil {
			return nil, err
		}
		if *x.conn, err = server4.NewIPv4UDPConn(nic.Name, &net.UDPAddr{Port: x.port}); err != nil {
			return nil, cannotListen("UDP", x.port, err)
		}
	}
	only := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var set error
		err := c.Control(func(fd uintptr) {
			set = errors.Join(unix.BindToDevice(int(fd), nic.Name), unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF, sendBuffer))
		})
		return errors.Join(err, set)
	}}
	only.SetMultipathTCP(false) // older kernels bind only the outer half of such a socket
	ctx := context.Background() // nothing is looked up
	if s.first, err = only.ListenPacket(ctx, "udp4", netip.AddrPortFrom(cfg.Address, portTFTP).String()); err != nil {
		return nil, cannotListen("UDP", portTFTP, err)
	}
	if s.listen, err = only.Listen(ctx, "tcp4", netip.AddrPortFrom(cfg.Address, cfg.HTTPPort).String()); err != nil {
		return nil, cannotListen("TCP", int(cfg.HTTPPort), err)
	}
	return s, nil
}

// sendBuffer is what the kernel holds of an answer for a client that does not read, in bytes; it
// takes twice that, and by itself it would take megabytes for each of httpConns.
const sendBuffer = 128 << 10

// alsoAnswers names another interface on which this host answers ARP requests for an address of
// nic's: Linux does so on every one, unless arp_ignore is set (ip-sysctl). "": there is none.
func alsoAnswers(nic *net.Interface, a netip.Addr) string {
	all, err := net.Interfaces()
	if err != nil {
		return "" // who opens sockets hears of it
	}
	for _, other := range all {
		addrs, err := other.Addrs()
		if other.Index == nic.Index || err != nil || ignoresARP("all") || ignoresARP(other.Name) {
			continue
		}
		for _, x := range addrs {
			if p, err := netip.ParsePrefix(x.String()); err == nil && p.Contains(a) {
				return other.Name
			}
		}
	}
	return ""
}

func ignoresARP(nic string) bool {
	v, err := os.ReadFile(filepath.Join("/proc/sys/net/ipv4/conf", nic, "arp_ignore"))
	return err == nil && strings.TrimSpace(string(v)) != "0"
}

// free refuses a UDP port that somebody listens at. The library shares its ports, and of two
// that share one only one hears a machine.
func free(port int) error {
	c, err := net.ListenUDP("udp4", &net.UDPAddr{Port: port})
	if err != nil {
		return cannotListen("UDP", port, err)
	}
	return c.Close()
}

func cannotListen(proto string, port int, err error) error {
	const op = "listen"
	field := proto + " port " + strconv.Itoa(port)
	switch {
	case errors.Is(err, syscall.EACCES), errors.Is(err, syscall.EPERM):
		return errs.E(errs.Denied, op, "%w", err).WithField(field).WithHint("run it as root, or with CAP_NET_BIND_SERVICE and CAP_NET_RAW")
	case errors.Is(err, syscall.EADDRINUSE):
		return errs.E(errs.Conflict, op, "%w", err).WithField(field).
			WithHint("another program of this host has it (a DHCP or TFTP server, or this one already): `ss -lunp` names it")
	}
	return errs.E(errs.Internal, op, "%w", err).WithField(field)
}

// InterfaceOf returns the interface of this host that has an address. Errors: Invalid.
func InterfaceOf(a netip.Addr) (*net.Interface, error) {
	const op = "choose interface"
	if !a.Is4() || a.IsUnspecified() || a.IsMulticast() {
		return nil, errs.E(errs.Invalid, op, "%s is no IPv4 address of a host", a).
			WithHint("machines boot by IPv4: name this host's address on their network by --listen")
	}
	all, err := net.Interfaces()
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	var have []string
	for _, nic := range all {
		addrs, err := nic.Addrs()
		if err != nil {
			continue // it went away
		}
		for _, x := range addrs {
			p, err := netip.ParsePrefix(x.String())
			if err != nil || !p.Addr().Is4() {
				continue
			}
			if p.Addr() == a {
				return &nic, nil
			}
			have = append(have, fmt.Sprintf("%s (%s)", p.Addr(), nic.Name))
		}
	}
	return nil, errs.E(errs.Invalid, op, "%s is no address of this host", a).WithHint("name one of these by --listen: %s", strings.Join(have, ", "))
}

// lost says that machines are not heard any more, because Config.Address is not on the interface
// that the ports were opened on; nil: it is, or that cannot be told now. Errors: Unavailable.
func (s *Server) lost() error {
	now, err := InterfaceOf(s.proxy.self)
	if err == nil && now.Index == s.nic.Index || err != nil && errs.KindOf(err) != errs.Invalid {
		return nil
	}
	return errs.E(errs.Unavailable, "serve machines", "%s is no address of %s any more", s.proxy.self, s.nic.Name).
		WithHint("start the service again when it is")
}

// lostLook is how often that is looked at.
const lostLook = time.Second

func (s *Server) watch(stop <-chan struct{}) error {
	tick := time.NewTicker(lostLook)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := s.lost(); err != nil {
				return err
			}
		case <-stop:
			return nil
		}
	}
}

// Serve answers until ctx ends, a port fails, or Config.Address leaves its interface, which is
// an error of kind Unavailable. The server is closed then.
func (s *Server) Serve(ctx context.Context) error {
	g, gctx := errgroup.WithContext(ctx)
	stop := gctx.Done()
	g.Go(func() error { return s.proxy.serve(s.dhcp, portDHCP, s.log) })
	g.Go(func() error { return s.proxy.serve(s.pxe, portPXE, s.log) })
	g.Go(func() error {
		<-stop
		s.close()
		return nil
	})
	g.Go(func() error { return s.tftp.serve(stop, s.first) })
	g.Go(func() error { return s.web.serve(stop, s.listen) })
	g.Go(func() error { return s.watch(stop) })
	err := g.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// close ends what is open. That something is closed already is as it should be.
func (s *Server) close() {
	for _, c := range []*net.UDPConn{s.dhcp, s.pxe} {
		if c != nil {
			_ = c.Close()
		}
	}
	if s.first != nil {
		_ = s.first.Close()
	}
	if s.listen != nil {
		_ = s.listen.Close()
	}
}

// serve answers the datagrams of one port until the port is closed.
func (p *proxy) serve(conn *net.UDPConn, port uint16, log *slog.Logger) error {
	buf := make([]byte, 4096)
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return errs.E(errs.Internal, "serve DHCP", "%w", err)
		}
		reply, to, ok := p.answer(buf[:n], from, port)
		if !ok {
			continue
		}
		log.Debug("told a machine how to boot", "mac", reply.ClientHWAddr, "file", reply.BootFileName, "port", port)
		if _, err := conn.WriteToUDPAddrPort(reply.ToBytes(), to); err != nil {
			log.Warn("answer not sent", "to", to, "err", err)
		}
	}
}
