package connect

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Stage passes chunks to a staged sink. It is safe for concurrent use: each call that is in progress has a connector
// process of its own, which later calls reuse.
func (o *Connectors) Stage(ctx context.Context, b *plan.Block, uri, id string, chunks []connector.Chunk) ([]connector.Receipt, error) {
	c, err := o.takeStager(b, uri)
	if err != nil {
		return nil, err
	}
	receipts, err := c.Stage(ctx, id, chunks)
	if err != nil {
		err = errors.Join(err, c.Close()) // The next call starts a new process, with new connections.
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.idleStagers == nil {
		o.idleStagers = map[string][]*Client{}
	}
	o.idleStagers[b.Name] = append(o.idleStagers[b.Name], c)
	return receipts, err
}

func (o *Connectors) takeStager(b *plan.Block, uri string) (*Client, error) {
	o.mu.Lock()
	idle := o.idleStagers[b.Name]
	if len(idle) == 0 {
		o.mu.Unlock()
		return o.client(b, uri)
	}
	defer o.mu.Unlock()
	o.idleStagers[b.Name] = idle[:len(idle)-1]
	return idle[len(idle)-1], nil
}

// Abort discards what has been staged for a sink.
func (o *Connectors) Abort(ctx context.Context, b *plan.Block, uri, id string) error {
	c, err := o.client(b, uri)
	if err != nil {
		return err
	}
	err = c.withRetries(ctx, func() error { return c.call(ctx, wire.Request{Op: wire.OpAbort, Publication: id}, nil) })
	return errors.Join(err, c.Close())
}

// Stage passes chunks to the connector, and returns their receipts.
func (c *Client) Stage(ctx context.Context, id string, chunks []connector.Chunk) (receipts []connector.Receipt, err error) {
	r := wire.Request{Op: wire.OpStage, Publication: id}
	for _, chunk := range chunks {
		r.Chunks = append(r.Chunks, wire.Chunk{URI: chunk.URI, Number: chunk.Number, Upload: chunk.Upload, Size: len(chunk.Data)})
	}
	err = c.withRetries(ctx, func() error { return c.sendChunks(ctx, r, chunks, &receipts) })
	return receipts, err
}

func (c *Client) sendChunks(ctx context.Context, r wire.Request, chunks []connector.Chunk, result any) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.request(r); err != nil {
		return err
	}
	if err := enlargePipe(c.in); err != nil {
		return c.exitError(err)
	}
	process := c.cmd.Process
	stop := context.AfterFunc(ctx, func() { _ = process.Kill() }) // the process may have exited already
	defer stop()
	for _, chunk := range chunks {
		if _, err := c.in.Write(chunk.Data); err != nil {
			return cmp.Or(ctx.Err(), c.exitError(err))
		}
	}
	return c.readResponse(ctx, result, func(io.Reader) error { return nil })
}

// commit publishes the chunks that the manifests list. The connector inherited those files (Options.Files).
func (c *Client) commit(ctx context.Context, id string, manifests []wire.Part) error {
	r := wire.Request{Op: wire.OpCommit, Publication: id, Parts: assignFDs(manifests)}
	return c.withRetries(ctx, func() error { return c.call(ctx, r, nil) })
}
