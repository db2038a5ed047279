package smb

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/cloudsoda/go-smb2"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// client implements the connector. It caches the connection to the most recently used share.
type client struct {
	parsedEndpoint
	login
	share *smb2.Share // nil if not connected
	conn  net.Conn
}

const (
	// maxRetries is the number of times that an operation is retried without making progress. The backoff doubles
	// each time, which gives a restarting server about 25 seconds.
	maxRetries     = 8
	initialBackoff = 100 * time.Millisecond
	// idleTimeout is how long a connection may go without sending or receiving a byte.
	idleTimeout = 2 * time.Minute
)

// withShare calls try with the endpoint's share. It retries if the file is busy or the connection breaks,
// reconnecting in the latter case. The retry count is reset whenever an attempt makes progress.
func (c *client) withShare(ctx context.Context, p parsedEndpoint, auth string, try func(*smb2.Share) (progressed bool, err error)) error {
	creds, err := parseLogin(auth)
	if err != nil {
		return err
	}
	backoff := retry.Exponential(initialBackoff, time.Minute)
	for {
		share, err := c.mount(ctx, p, creds)
		progressed := false
		if err == nil {
			progressed, err = try(share.WithContext(ctx))
		}
		if err == nil {
			return nil
		}
		if progressed {
			backoff.Reset()
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		lost := isConnectionError(err)
		if lost {
			err = errors.Join(err, c.disconnect())
		}
		if !lost && !isBusy(err) || backoff.Retries() == maxRetries {
			return err
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// mount connects to a share, or reuses the existing connection to it.
func (c *client) mount(ctx context.Context, p parsedEndpoint, creds login) (*smb2.Share, error) {
	if c.share != nil && c.server == p.server && c.parsedEndpoint.share == p.share && c.login == creds {
		return c.share, nil
	}
	if err := c.disconnect(); err != nil {
		return nil, err
	}
	conn, err := connector.Dial(ctx, "tcp", p.server)
	if err != nil {
		return nil, err
	}
	conn = connector.Patient(conn, idleTimeout)
	// The server decides whether messages are signed or encrypted. The client does not insist on signing, because it
	// makes reads five times slower.
	d := smb2.Dialer{Initiator: &smb2.NTLMInitiator{Domain: creds.domain, User: creds.user, Password: creds.password}}
	host, _, err := net.SplitHostPort(p.server)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	session, err := d.DialConn(ctx, conn, host)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	share, err := session.WithContext(ctx).Mount(p.share)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	c.parsedEndpoint, c.login, c.share, c.conn = p, creds, share, conn
	return share, nil
}

// disconnect closes the connection, if any. The server then releases all open files.
func (c *client) disconnect() error {
	if c.share == nil {
		return nil
	}
	c.share = nil
	if err := c.conn.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
