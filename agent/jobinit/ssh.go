package jobinit

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// sshMain serves one SSH connection on standard input and output. It runs as a step, so the cluster has already
// authenticated both ends, and the server has only the rights of the job. The server therefore accepts any client,
// and has a new host key each time. It never listens for SSH connections.
func sshMain() int {
	if err := serveSSH(); err != nil {
		reportSSHError(err)
		return 1
	}
	return 0
}

func startsSSHServer(l *v1.StepLaunch) bool {
	return len(l.Args) == 1 && filepath.Base(string(l.Args[0])) == job.SSHServerName
}

// reportSSHError prints err on the client's terminal, unless err is nil or means that one side has hung up.
func reportSSHError(err error) {
	if !errs.IsAny(err, nil, io.EOF, os.ErrClosed, net.ErrClosed, syscall.EPIPE, syscall.ECONNRESET, syscall.ENOTCONN, syscall.EIO) {
		fmt.Fprintf(os.Stderr, "%s: %v\r\n", job.SSHServerName, err)
	}
}

// serveSSH returns when the client disconnects. The process then exits, which ends the goroutines of the channels.
func serveSSH() error {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	signer, err := ssh.NewSignerFromKey(key)
	if err != nil {
		return err
	}
	reportSSHError(os.Chdir(os.Getenv("HOME"))) // Without a home directory, sessions start in the job's directory.
	config := &ssh.ServerConfig{NoClientAuth: true, ServerVersion: "SSH-2.0-Runink"}
	config.AddHostKey(signer)
	conn, channels, requests, err := ssh.NewServerConn(stdioConn{os.Stdout}, config)
	if err != nil {
		return err
	}
	go serveRemoteForwards(conn, requests)
	for c := range channels {
		go func() {
			if c.ChannelType() == "session" {
				reportSSHError(serveSSHSession(conn, c))
			} else {
				reportSSHError(serveLocalForward(c))
			}
		}()
	}
	return nil
}

// stdioConn is a net.Conn that reads standard input and writes to the file.
type stdioConn struct{ *os.File }

func (stdioConn) Read(p []byte) (int, error) { return os.Stdin.Read(p) }
func (stdioConn) LocalAddr() net.Addr        { return &net.UnixAddr{} }
func (stdioConn) RemoteAddr() net.Addr       { return &net.UnixAddr{} }

// sshAddress is the start of the payloads in section 7 of RFC 4254.
type sshAddress struct {
	Host string
	Port uint32
	Rest []byte `ssh:"rest"`
}

// sshText is a payload of which only the first string matters.
type sshText struct {
	Text string
	Rest []byte `ssh:"rest"`
}

// serveLocalForward serves a connection of ssh -L, -D or -W.
func serveLocalForward(c ssh.NewChannel) (err error) {
	var target net.Conn
	var address sshAddress
	var path sshText
	switch kind := c.ChannelType(); {
	case kind == "direct-tcpip" && ssh.Unmarshal(c.ExtraData(), &address) == nil:
		target, err = net.Dial("tcp", net.JoinHostPort(address.Host, fmt.Sprint(address.Port)))
	case kind == "direct-streamlocal@openssh.com" && ssh.Unmarshal(c.ExtraData(), &path) == nil:
		target, err = net.Dial("unix", path.Text)
	default:
		return c.Reject(ssh.UnknownChannelType, "Runink does not support "+kind)
	}
	if err != nil {
		return c.Reject(ssh.ConnectionFailed, err.Error())
	}
	return joinChannel(target, c.Accept)
}

// serveRemoteForwards serves the requests of ssh -R. Like OpenSSH without GatewayPorts, it listens only on loopback.
func serveRemoteForwards(conn ssh.Conn, requests <-chan *ssh.Request) {
	listeners := map[uint32]net.Listener{}
	for req := range requests {
		var address sshAddress
		var response []byte
		ok := false
		switch {
		case ssh.Unmarshal(req.Payload, &address) != nil:
		case req.Type == "cancel-tcpip-forward" && listeners[address.Port] != nil:
			ok = listeners[address.Port].Close() == nil
			delete(listeners, address.Port)
		case req.Type == "tcpip-forward":
			l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", address.Port))
			if err != nil {
				reportSSHError(err)
				break
			}
			if address.Port == 0 {
				address.Port = uint32(l.Addr().(*net.TCPAddr).Port)
				response = ssh.Marshal(struct{ Port uint32 }{address.Port})
			}
			address.Rest = ssh.Marshal(sshAddress{Host: "127.0.0.1", Port: address.Port}) // the originator
			listeners[address.Port], ok = l, true
			go forwardToClient(conn, l, "forwarded-tcpip", ssh.Marshal(address))
		}
		reportSSHError(req.Reply(ok, response))
	}
}

// forwardToClient opens a channel for each connection, until the listener is closed.
func forwardToClient(conn ssh.Conn, l net.Listener, kind string, payload []byte) {
	open := func() (ssh.Channel, <-chan *ssh.Request, error) { return conn.OpenChannel(kind, payload) }
	for {
		c, err := l.Accept()
		if err != nil {
			reportSSHError(err)
			return
		}
		go func() { reportSSHError(joinChannel(c, open)) }()
	}
}

// joinChannel copies in both directions between a TCP or Unix socket and a new channel, and closes both.
func joinChannel(c net.Conn, open func() (ssh.Channel, <-chan *ssh.Request, error)) error {
	defer c.Close()
	channel, requests, err := open()
	if err != nil {
		return err
	}
	defer channel.Close()
	go func() { // Stop reading an idle socket once the client has closed the channel.
		ssh.DiscardRequests(requests)
		reportSSHError(c.SetReadDeadline(time.Now()))
	}()
	written := make(chan error, 1)
	go func() {
		_, err := io.Copy(c, channel)
		written <- cmp.Or(err, c.(interface{ CloseWrite() error }).CloseWrite())
	}()
	if _, err := io.Copy(channel, c); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return cmp.Or(channel.CloseWrite(), <-written)
}
