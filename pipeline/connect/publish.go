package connect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Publish writes a sink's output files to the external system, in order. The connector inherited these files
// (Options.Files), and parts gives their sizes. If the external system rejects some rows, Publish skips and returns
// them. If strict is true, a rejected row is an error instead.
func (c *Client) Publish(ctx context.Context, id string, parts []wire.Part, strict bool) (refused []connector.Refused, err error) {
	err = c.withRetries(ctx, func() error {
		p, err := c.publish(ctx, wire.Request{Publication: id, Parts: parts, Refusals: !strict})
		if err == nil {
			refused, err = p.wait()
		}
		return err
	})
	return refused, err
}

// Follow is like Publish for files that are still being written. The caller reports their final state with
// PendingPublication.End. If ctx is done first, the connector gets a chance to roll back, and Close waits for the
// rollback.
func (c *Client) Follow(ctx context.Context, id string, parts int, strict bool) (*PendingPublication, error) {
	growing := make([]wire.Part, parts)
	for i := range growing {
		growing[i].Growing = true
	}
	return c.publish(ctx, wire.Request{Publication: id, Parts: growing, Refusals: !strict})
}

// rollbackTimeout is how long a connector may take to roll back the publication of a failed run.
const rollbackTimeout = 10 * time.Second

// PendingPublication is a publish request that the connector has not finished yet.
type PendingPublication struct {
	in      io.Writer // the connector's standard input
	done    chan struct{}
	refused []connector.Refused
	err     error
}

func (c *Client) publish(ctx context.Context, r wire.Request) (*PendingPublication, error) {
	c.mu.Lock()
	parts := assignFDs(r.Parts)
	r.Op = cmp.Or(r.Op, wire.OpPublish)
	if err := c.request(r); err != nil {
		c.mu.Unlock()
		return nil, err
	}
	p := &PendingPublication{in: c.in, done: make(chan struct{})}
	process, in, growing := c.cmd.Process, c.in, len(parts) > 0 && parts[0].Growing
	stop := context.AfterFunc(ctx, func() {
		if growing {
			_ = in.Close() // tells the connector that the run has failed
			select {
			case <-p.done:
			case <-time.After(rollbackTimeout):
			}
		}
		_ = process.Kill() // the process may have exited already
	})
	go func() {
		defer stop()
		defer close(p.done)
		defer c.mu.Unlock()
		p.err = c.readResponse(ctx, nil, func(data io.Reader) error {
			for lines := json.NewDecoder(data); ; {
				var r connector.Refused
				if err := lines.Decode(&r); errors.Is(err, io.EOF) {
					return nil
				} else if err != nil {
					return err
				}
				p.refused = append(p.refused, r)
			}
		})
	}()
	return p, nil
}

// assignFDs sets each part's FD to the descriptor under which the connector inherited its file.
func assignFDs(parts []wire.Part) []wire.Part {
	for i := range parts {
		parts[i].FD = firstFD + i
	}
	return parts
}

func (p *PendingPublication) wait() ([]connector.Refused, error) {
	<-p.done
	if p.err != nil {
		return nil, p.err
	}
	return p.refused, nil
}

// End sends the final state of the files, waits for the publication to finish, and returns the same results as
// Publish.
func (p *PendingPublication) End(parts []wire.Part) ([]connector.Refused, error) {
	if err := json.NewEncoder(p.in).Encode(wire.Request{Op: wire.OpEnd, Parts: assignFDs(parts)}); err != nil {
		if _, cause := p.wait(); cause != nil {
			return nil, cause
		}
		return nil, err
	}
	return p.wait()
}
