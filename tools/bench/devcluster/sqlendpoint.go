package devcluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/bench/measure"
)

// SQLEndpoint is a process of `runink sql --listen`.
type SQLEndpoint struct {
	Address string
	cmd     *exec.Cmd
	log     measure.OutputBuffer
}

// StartSQLEndpoint starts an endpoint on a loopback port, with further flags.
func (c *Cluster) StartSQLEndpoint(ctx context.Context, flags ...string) (*SQLEndpoint, error) {
	e := &SQLEndpoint{cmd: c.CLI.Cmd(context.WithoutCancel(ctx), append([]string{"sql", "--listen", "127.0.0.1:0"}, flags...)...)}
	e.cmd.Stderr = &e.log
	out, err := e.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := e.cmd.Start(); err != nil {
		return nil, err
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		return nil, errors.Join(err, e.Stop())
	}
	words := strings.Fields(line)
	e.Address = words[len(words)-1]
	return e, nil
}

// PID returns the ID of the endpoint's process.
func (e *SQLEndpoint) PID() int { return e.cmd.Process.Pid }

// Stop stops the endpoint.
func (e *SQLEndpoint) Stop() error {
	if err := errors.Join(e.cmd.Process.Signal(os.Interrupt), e.cmd.Wait()); err != nil {
		return fmt.Errorf("SQL endpoint: %w\n%s", err, e.log.String())
	}
	return nil
}

// CreateKey creates an API key, which is also a password of the endpoint.
func (c *Cluster) CreateKey(ctx context.Context, herd, role string) (*v1.CreateKeyResponse, error) {
	return v1.NewIdentityServiceClient(c.API).CreateKey(ctx, &v1.CreateKeyRequest{Herd: herd, Role: role})
}
