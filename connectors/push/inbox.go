package push

import (
	"context"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pushrelay"
	"github.com/runink/runink/sdk/connector"
)

const (
	// commitTimeout limits how long a request waits. It is below the API server's timeout for a call.
	commitTimeout = 25 * time.Second
	// batchSize is the number of bytes at which a batch takes no more requests.
	batchSize = 4 << 20
	// The length limits of an idempotency key, which are those of a request ID in a cluster.
	minKey, maxKey = 8, 255
)

// inbox passes requests to the pipeline by group commit: it sends all waiting requests as one piece, and answers them
// when that piece is committed. The piece's position holds their keys, so a checkpoint has either both the rows and
// the key of a request, or neither. A retry is also answered only after a commit, because its original may be in the
// same batch.
type inbox struct {
	*parsedEndpoint
	feed     *connector.Feed
	history  *history
	slots    chan struct{}
	requests chan *request
	closed   chan struct{} // closed when run has returned
}

// request is a valid request that awaits its commit.
type request struct {
	lines []byte
	entry *entry // nil without an idempotency key

	done    chan struct{} // closed when the following fields are final
	receipt pushrelay.Receipt
	err     error
}

func newInbox(p *parsedEndpoint, feed *connector.Feed) (*inbox, error) {
	h, err := parseHistory(feed.From[p.name], p.maxKeys)
	return &inbox{p, feed, h, make(chan struct{}, p.maxRequests), make(chan *request), make(chan struct{})}, err
}

// admit counts a request towards max_requests until release is called.
func (in *inbox) admit() error {
	select {
	case in.slots <- struct{}{}:
		return nil
	default:
		return errs.E(errs.Exhausted, "", "%d requests are already in progress", in.maxRequests).WithHint("try again, and send more rows in each request; no rows were accepted")
	}
}

func (in *inbox) release() { <-in.slots }

func (in *inbox) errTooLarge() error {
	return errs.E(errs.Invalid, "", "the body is larger than %d bytes", in.maxBody).WithHint("send fewer rows in each request, or raise max_body=; no rows were accepted")
}

// parse validates a request. key may be empty.
func (in *inbox) parse(key string, body []byte) (r *request, err error) {
	if int64(len(body)) > in.maxBody {
		return nil, in.errTooLarge()
	}
	if key != "" && (len(key) < minKey || len(key) > maxKey) {
		return nil, errs.E(errs.Invalid, "", "an idempotency key must have %d to %d bytes", minKey, maxKey).WithHint("use a random UUID")
	}
	r = &request{done: make(chan struct{})}
	if r.lines, r.receipt.Rows, err = toLines(body); err != nil {
		return nil, errs.E(errs.Invalid, "", "%w", err).WithHint("send JSON lines, or an array of objects; no rows were accepted")
	}
	if key != "" {
		r.entry = newEntry(key, r.lines)
	}
	return r, nil
}

// submit returns a receipt once a request's rows are committed.
func (in *inbox) submit(ctx context.Context, r *request) (pushrelay.Receipt, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	select {
	case in.requests <- r:
		select {
		case <-r.done:
			return r.receipt, r.err
		case <-ctx.Done():
		}
	case <-in.closed:
	case <-ctx.Done():
	}
	return pushrelay.Receipt{}, errUnconfirmed()
}

func errUnconfirmed() error {
	return errs.E(errs.Unavailable, "", "the pipeline has not confirmed a checkpoint with these rows").WithHint("send the request again with the same Idempotency-Key")
}

// run handles requests until ctx is done or an error occurs.
func (in *inbox) run(ctx context.Context) error {
	defer close(in.closed)
	err := in.feed.Splits([]string{in.name})
	if err == nil { // The keys that a previous process sent may not be committed yet.
		err = in.commit(ctx, connector.Piece{AtEnd: true})
	}
	for err == nil {
		select {
		case first := <-in.requests:
			err = in.handleBatch(ctx, first)
		case <-time.After(connector.AtEndEvery):
			err = in.feed.Send(connector.Piece{Split: in.name, AtEnd: true})
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	return err
}

// handleBatch commits and answers first and the other waiting requests.
func (in *inbox) handleBatch(ctx context.Context, first *request) (err error) {
	var batch []*request
	var lines []byte
	for r := first; r != nil; r = in.nextInBatch(len(lines)) {
		batch = append(batch, r)
		if in.accept(r) {
			lines = append(lines, r.lines...)
		}
	}
	if len(lines) > 0 {
		err = in.commit(ctx, connector.Piece{Data: lines})
	}
	for _, r := range batch {
		if err != nil {
			r.err = errUnconfirmed()
		}
		close(r.done)
	}
	return err
}

func (in *inbox) nextInBatch(size int) *request {
	if size >= batchSize {
		return nil
	}
	select {
	case r := <-in.requests:
		return r
	default:
		return nil
	}
}

// accept reports whether a request has new rows, and if so adds it to the history.
func (in *inbox) accept(r *request) bool {
	if len(r.lines) == 0 {
		return false
	}
	if r.entry != nil {
		if earlier, known := in.history.byKey[r.entry.key()]; known {
			r.receipt.Duplicate = true
			if earlier != *r.entry {
				r.err = errs.E(errs.Conflict, "", "this idempotency key was used for different rows").WithHint("use a new key for each new request; no rows were accepted")
			}
			return false
		}
		in.history.remember(*r.entry)
	}
	in.history.requests++
	return true
}

// commit sends a piece with the current position, and waits until that position is committed.
func (in *inbox) commit(ctx context.Context, p connector.Piece) error {
	p.Split, p.Position, p.Awaited = in.name, in.history.position(), true
	if err := in.feed.Send(p); err != nil {
		return err
	}
	for {
		select {
		case positions := <-in.feed.Committed:
			if positions[in.name] == p.Position {
				return nil
			}
		case <-ctx.Done():
			if len(in.feed.Committed) == 0 { // the final checkpoint arrives just before the end
				return context.Cause(ctx)
			}
		}
	}
}

func failureOf(err error) *pushrelay.Failure {
	if err == nil {
		return nil
	}
	return &pushrelay.Failure{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
}
