package connect

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Publish makes files visible that the connector inherited, in their order. Parts say how large they are. It returns the
// rows that the other system refused and that were left out; strict: they are an error instead.
func (c *Client) Publish(ctx context.Context, id string, parts []wire.Part, strict bool) (refused []connector.Refused, err error) {
	err = c.retried(ctx, func() error {
		p, err := c.publish(ctx, wire.Request{Publication: id, Parts: parts, Refusals: !strict})
		if err == nil {
			refused, err = p.wait()
		}
		return err
	})
	return refused, err
}

// Follow is Publish of files that are still being written. Publishing.End says how they have ended. If ctx ends first, the
// connector can still undo what it has begun; Close waits for that.
func (c *Client) Follow(ctx context.Context, id string, parts int, strict bool) (*Publishing, error) {
	growing := make([]wire.Part, parts)
	for i := range growing {
		growing[i].Growing = true
	}
	return c.publish(ctx, wire.Request{Publication: id, Parts: growing, Refusals: !strict})
}

// undoTime is how long a connector may take to undo what a failed run has begun.
const undoTime = 10 * time.Second

// Publishing is a publication that a connector works on.
type Publishing struct {
	in      io.Writer // of the connector
	done    chan struct{}
	refused []connector.Refused
	err     error
}

func (c *Client) publish(ctx context.Context, r wire.Request) (*Publishing, error) {
	c.mu.Lock()
	parts := inherited(r.Parts)
	r.Op = wire.OpPublish
	if err := c.request(r); err != nil {
		c.mu.Unlock()
		return nil, err
	}
	p := &Publishing{in: c.in, done: make(chan struct{})}
	process, in, growing := c.cmd.Process, c.in, len(parts) > 0 && parts[0].Growing
	stop := context.AfterFunc(ctx, func() {
		if growing {
			_ = in.Close() // says that the run has failed
			select {
			case <-p.done:
			case <-time.After(undoTime):
			}
		}
		_ = process.Kill() // it may have ended by itself
	})
	go func() {
		defer stop()
		defer close(p.done)
		defer c.mu.Unlock()
		p.err = c.answer(ctx, nil, func(data io.Reader) error {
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

// inherited numbers the files that a connector has from its start.
func inherited(parts []wire.Part) []wire.Part {
	for i := range parts {
		parts[i].FD = firstFD + i
	}
	return parts
}

func (p *Publishing) wait() ([]connector.Refused, error) {
	<-p.done
	if p.err != nil {
		return nil, p.err
	}
	return p.refused, nil
}

// End says how the files have ended, and returns what Publish does.
func (p *Publishing) End(parts []wire.Part) ([]connector.Refused, error) {
	if err := json.NewEncoder(p.in).Encode(wire.Request{Op: wire.OpEnd, Parts: inherited(parts)}); err != nil {
		if _, cause := p.wait(); cause != nil {
			return nil, cause
		}
		return nil, err
	}
	return p.wait()
}
