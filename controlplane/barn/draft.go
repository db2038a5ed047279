package barn

import (
	"context"
	"errors"
	"time"

	"github.com/runink/runink/internal/errs"
)

// ErrStaleDraft means that another command has changed a key that a Draft writes. Nothing was changed, and the caller
// can start again with a new Draft.
var ErrStaleDraft = errors.New("the state was changed concurrently")

// A Draft is a private copy of the state, on which commands are tried before they are committed together.
//
// With a context from Draft.Context, Barn.View reads the draft and Barn.Propose applies commands to it. Code that was
// written for single commands therefore takes part unchanged, with all of its checks. Such code must pass its other
// side effects to AfterCommit, and its payloads must be JSON. A Draft is not safe for concurrent use.
type Draft struct {
	barn        *Barn
	base        *state
	tx          *Tx // all commands share it, as they do in the log entry
	principal   string
	commands    []batchedCommand
	afterCommit []func()
}

type draftKey struct{}

// NewDraft returns a draft of the current state, whose commands act on behalf of principal.
//
// Errors: those of a linearizable View.
func (b *Barn) NewDraft(ctx context.Context, principal string) (*Draft, error) {
	v, err := b.View(ctx, Linearizable)
	if err != nil {
		return nil, err
	}
	b.fsm.mu.Lock() // Copy writes to its receiver, which all drafts of this state share.
	kv := v.s.kv.Copy()
	b.fsm.mu.Unlock()
	tx := &Tx{kv: kv, index: v.Index() + 1, time: time.Now().UTC()}
	return &Draft{barn: b, base: v.s, tx: tx, principal: principal}, nil
}

// Context returns a context that directs View and Propose to the draft.
func (d *Draft) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, draftKey{}, d)
}

func draftOf(ctx context.Context) *Draft {
	d, _ := ctx.Value(draftKey{}).(*Draft)
	return d
}

// AfterCommit calls fn when the commands that were proposed with ctx have been committed. Without a draft, that is at
// once.
func AfterCommit(ctx context.Context, fn func()) {
	if d := draftOf(ctx); d != nil {
		d.afterCommit = append(d.afterCommit, fn)
		return
	}
	fn()
}

// View returns the draft's current state.
func (d *Draft) View() View {
	return View{&state{kv: d.tx.kv.Copy(), index: d.base.index, offset: d.base.offset}}
}

// Savepoint returns a function that removes the commands that are proposed from now on.
func (d *Draft) Savepoint() (rollback func()) {
	writes, commands, callbacks := len(d.tx.undo), len(d.commands), len(d.afterCommit)
	return func() {
		d.tx.rollbackTo(writes)
		d.commands = d.commands[:commands]
		d.afterCommit = d.afterCommit[:callbacks]
	}
}

// propose applies a command to the draft. It ignores the command's principal, request ID and time.
func (d *Draft) propose(ctx context.Context, run Handler, c Command) (Result, error) {
	if err := ctx.Err(); err != nil {
		return Result{}, errs.E(errs.Timeout, "propose", "not proposed: %w", err)
	}
	rollback := d.Savepoint()
	c.Principal, c.RequestID, c.Time = d.principal, "", d.tx.time
	d.tx.detail = nil
	data, err := d.barn.fsm.runHandler(run, d.tx, &c)
	if err != nil {
		rollback()
		return Result{}, err
	}
	d.commands = append(d.commands, batchedCommand{Kind: c.Kind, Version: c.Version, Payload: c.Payload})
	return Result{Index: d.tx.index, Data: data}, nil
}

// Commit proposes the draft's commands as one command of the given kind, which must be registered with
// Registry.HandleBatch. ctx must not come from Draft.Context. Concurrent changes to the keys under mergedPrefixes are
// accepted, because the handlers merge them.
//
// Errors: ErrStaleDraft, and those of Propose.
func (d *Draft) Commit(ctx context.Context, kind, requestID string, mergedPrefixes ...string) error {
	payload, err := encodeBatch(batch{
		Commands: d.commands, MergedPrefixes: mergedPrefixes, Overwrites: overwrittenRevisions(d.tx.undo, mergedPrefixes),
	})
	if err != nil {
		return err
	}
	_, err = d.barn.Propose(ctx, Command{Kind: kind, Version: 1, Payload: payload, Principal: d.principal, RequestID: requestID, Time: time.Now()})
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Op == opCheckBatch {
		return errs.E(errs.Conflict, "", "%w", ErrStaleDraft).WithHint("try again; nothing was changed")
	}
	if err != nil {
		return err
	}
	for _, fn := range d.afterCommit {
		fn()
	}
	return nil
}
