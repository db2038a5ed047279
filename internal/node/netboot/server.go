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
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/uki"
)

// Well-known ports for network boot.
const (
	portDHCP   = 67
	portClient = 68
	portTFTP   = 69
	portPXE    = 4011
)

// DefaultHTTPPort is the default port for serving scripts and images.
const DefaultHTTPPort = nodecfg.PortNetboot

// DefaultIPXE is the directory where Debian's ipxe package installs its files.
const DefaultIPXE = "/usr/lib/ipxe"

// Config specifies what to serve, and where. Fields are required unless marked optional. If Image is the directory
// of a signed image, IPXE, Append, Ask and Describe are ignored.
type Config struct {
	// Address is the address of one of this host's interfaces. Machines on that interface's network are served.
	Address netip.Addr
	// HTTPPort is the port for scripts and images. It is optional and defaults to DefaultHTTPPort.
	HTTPPort uint16
	Image    string // directory with vmlinuz, initramfs.cpio.zst and SHA256SUMS, such as a medium's nodedisk.BootDir
	IPXE     string // directory with undionly.kpxe and snponly.efi; optional, defaults to DefaultIPXE
	// Append holds optional kernel arguments for every machine. They must not use a key that an Answer may contain,
	// because a node rejects duplicate keys.
	Append []string
	// Ask decides which node a machine boots as. It is called once per boot, and may block.
	Ask func(context.Context, Request) (Answer, error)
	// Describe asks the cluster on behalf of a machine that considers booting again.
	Describe func(context.Context) (Cluster, error)
	Log      *slog.Logger // optional
}

// Server is a network boot server whose files are loaded and whose ports are open.
type Server struct {
	proxy        *proxy
	tftp         *tftpFiles
	web          *httpServer
	log          *slog.Logger
	dhcp         *net.UDPConn   // port 67
	pxe          *net.UDPConn   // port 4011
	tftpConn     net.PacketConn // TFTP
	httpListener net.Listener   // HTTP
	nic          *net.Interface
}

// Open loads the files and opens the ports, so that any configuration error is reported here.
//
// Errors: Invalid (bad address), NotFound (image or iPXE), Corrupt (image), Denied (requires root or
// CAP_NET_BIND_SERVICE), Conflict (port in use).
func Open(cfg Config) (_ *Server, err error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	unlimitedLog := cfg.Log // for messages that clients cannot trigger
	cfg.Log = newRateLimitedLogger(unlimitedLog.Handler())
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
	s.proxy = &proxy{self: cfg.Address, scriptURL: base + "/boot.ipxe"}
	s.web = &httpServer{base: base, extraArgs: cfg.Append, ask: cfg.Ask, describe: cfg.Describe, log: cfg.Log}
	if uki.IsSignedImageDir(cfg.Image) {
		err = s.openSigned(cfg.Image, unlimitedLog)
	} else if s.tftp, err = readIPXE(cfg.IPXE, cfg.Log); err == nil {
		s.web.images, err = openImages(cfg.Image, unlimitedLog)
	}
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if otherNIC := conflictingInterface(nic, cfg.Address); otherNIC != "" {
		unlimitedLog.Warn("another interface on the machines' network answers ARP for this address; requests that arrive on it are ignored",
			"address", cfg.Address, "interface", nic.Name, "other", otherNIC, "hint", "sysctl net.ipv4.conf.all.arp_ignore=1")
	}
	// All sockets are bound to the interface, not just to its address, for two reasons. First, machines without an
	// address send broadcasts, which a socket bound to our address would not receive. Second, Linux accepts packets
	// for an interface's address on any other interface, where untrusted hosts could fetch scripts that contain
	// tokens.
	for _, x := range []struct {
		conn **net.UDPConn
		port int
	}{{&s.dhcp, portDHCP}, {&s.pxe, portPXE}} {
		if err := checkPortFree(x.port); err != nil {
			return nil, err
		}
		if *x.conn, err = server4.NewIPv4UDPConn(nic.Name, &net.UDPAddr{Port: x.port}); err != nil {
			return nil, listenError("UDP", x.port, err)
		}
	}
	boundToNIC := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var sockoptErr error
		err := c.Control(func(fd uintptr) {
			sockoptErr = errors.Join(unix.BindToDevice(int(fd), nic.Name), unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF, sendBuffer))
		})
		return errors.Join(err, sockoptErr)
	}}
	boundToNIC.SetMultipathTCP(false) // older kernels bind only the outer MPTCP socket to the device
	ctx := context.Background()       // no name resolution is needed
	if s.tftpConn, err = boundToNIC.ListenPacket(ctx, "udp4", netip.AddrPortFrom(cfg.Address, portTFTP).String()); err != nil {
		return nil, listenError("UDP", portTFTP, err)
	}
	if s.httpListener, err = boundToNIC.Listen(ctx, "tcp4", netip.AddrPortFrom(cfg.Address, cfg.HTTPPort).String()); err != nil {
		return nil, listenError("TCP", int(cfg.HTTPPort), err)
	}
	return s, nil
}

// sendBuffer limits, in bytes, how much of a response the kernel buffers for a client that is not reading. The
// kernel doubles this value. By default it would buffer megabytes for each of httpMaxConns connections.
const sendBuffer = 128 << 10

// conflictingInterface returns the name of an interface other than nic on which this host answers ARP requests for
// nic's address a, or "" if there is none. Linux answers on every interface unless arp_ignore is set (see
// ip-sysctl).
func conflictingInterface(nic *net.Interface, a netip.Addr) string {
	all, err := net.Interfaces()
	if err != nil {
		return "" // opening the sockets will report the problem
	}
	for _, otherNIC := range all {
		addrs, err := otherNIC.Addrs()
		if otherNIC.Index == nic.Index || err != nil || ignoresARP("all") || ignoresARP(otherNIC.Name) {
			continue
		}
		for _, x := range addrs {
			if p, err := netip.ParsePrefix(x.String()); err == nil && p.Contains(a) {
				return otherNIC.Name
			}
		}
	}
	return ""
}

func ignoresARP(nic string) bool {
	v, err := os.ReadFile(filepath.Join("/proc/sys/net/ipv4/conf", nic, "arp_ignore"))
	return err == nil && strings.TrimSpace(string(v)) != "0"
}

// checkPortFree returns an error if another process is listening on the UDP port. The DHCP library opens its ports
// in shared mode, so it would not detect the conflict, and each request would reach only one of the two servers.
func checkPortFree(port int) error {
	c, err := net.ListenUDP("udp4", &net.UDPAddr{Port: port})
	if err != nil {
		return listenError("UDP", port, err)
	}
	return c.Close()
}

func listenError(proto string, port int, err error) error {
	const op = "listen"
	field := proto + " port " + strconv.Itoa(port)
	switch {
	case errors.Is(err, syscall.EACCES), errors.Is(err, syscall.EPERM):
		return errs.E(errs.Denied, op, "%w", err).WithField(field).WithHint("run as root, or with CAP_NET_BIND_SERVICE and CAP_NET_RAW")
	case errors.Is(err, syscall.EADDRINUSE):
		return errs.E(errs.Conflict, op, "%w", err).WithField(field).
			WithHint("another process uses this port (a DHCP or TFTP server, or another netboot service): find it with `ss -lunp`")
	}
	return errs.E(errs.Internal, op, "%w", err).WithField(field)
}

// InterfaceOf returns the local interface that has the address a. Errors: Invalid.
func InterfaceOf(a netip.Addr) (*net.Interface, error) {
	const op = "choose interface"
	if !a.Is4() || a.IsUnspecified() || a.IsMulticast() {
		return nil, errs.E(errs.Invalid, op, "%s is not an IPv4 host address", a).
			WithHint("network boot uses IPv4: set --listen to this host's address on the machines' network")
	}
	all, err := net.Interfaces()
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	var hostAddrs []string
	for _, nic := range all {
		addrs, err := nic.Addrs()
		if err != nil {
			continue // the interface was removed
		}
		for _, x := range addrs {
			p, err := netip.ParsePrefix(x.String())
			if err != nil || !p.Addr().Is4() {
				continue
			}
			if p.Addr() == a {
				return &nic, nil
			}
			hostAddrs = append(hostAddrs, fmt.Sprintf("%s (%s)", p.Addr(), nic.Name))
		}
	}
	return nil, errs.E(errs.Invalid, op, "%s is not an address of this host", a).WithHint("set --listen to one of: %s", strings.Join(hostAddrs, ", "))
}

// checkAddress returns Unavailable if Config.Address was removed from the interface that the sockets are bound to,
// because requests can then no longer arrive. It returns nil if the interface still has the address, or if the
// interfaces cannot be listed right now.
func (s *Server) checkAddress() error {
	currentNIC, err := InterfaceOf(s.proxy.self)
	if err == nil && currentNIC.Index == s.nic.Index || err != nil && errs.KindOf(err) != errs.Invalid {
		return nil
	}
	return errs.E(errs.Unavailable, "serve machines", "%s is no longer an address of %s", s.proxy.self, s.nic.Name).
		WithHint("restart the service once the address is back")
}

// addressCheckInterval is how often checkAddress runs.
const addressCheckInterval = time.Second

func (s *Server) watchAddress(stop <-chan struct{}) error {
	tick := time.NewTicker(addressCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := s.checkAddress(); err != nil {
				return err
			}
		case <-stop:
			return nil
		}
	}
}

// Serve handles requests until ctx is done, a socket fails, or Config.Address is removed from its interface (an
// Unavailable error). The server is closed when Serve returns.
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
	g.Go(func() error { return s.tftp.serve(stop, s.tftpConn) })
	g.Go(func() error { return s.web.serve(stop, s.httpListener) })
	g.Go(func() error { return s.watchAddress(stop) })
	err := g.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// close closes all open sockets. It ignores errors, because a socket may be closed already.
func (s *Server) close() {
	for _, c := range []*net.UDPConn{s.dhcp, s.pxe} {
		if c != nil {
			_ = c.Close()
		}
	}
	if s.tftpConn != nil {
		_ = s.tftpConn.Close()
	}
	if s.httpListener != nil {
		_ = s.httpListener.Close()
	}
}

// serve handles the datagrams on one port until conn is closed.
func (p *proxy) serve(conn *net.UDPConn, port uint16, log *slog.Logger) error {
	buf := make([]byte, 4096)
	for {
		n, sender, err := conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return errs.E(errs.Internal, "serve DHCP", "%w", err)
		}
		reply, dest, ok := p.answer(buf[:n], sender, port)
		if !ok {
			continue
		}
		log.Debug("sent boot reply", "mac", reply.ClientHWAddr, "file", reply.BootFileName, "port", port)
		if _, err := conn.WriteToUDPAddrPort(reply.ToBytes(), dest); err != nil {
			log.Warn("cannot send boot reply", "to", dest, "err", err)
		}
	}
}
