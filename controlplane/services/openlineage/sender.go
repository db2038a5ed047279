package openlineage

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service/delivery"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/internal/retry"
)

const (
	sendInterval = time.Second
	maxBackoff   = time.Minute
	runsPerBatch = 256 // the progress of a batch is recorded in one Raft entry
	// A sender with nothing to deliver still records its position after this many log entries, so that a new leader
	// does not have to scan a long history.
	maxUnrecordedEntries = 100_000
)

// Lead implements service.Leader. It runs one sender per endpoint, so that a slow endpoint does not delay other
// herds.
func (s *server) Lead(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running := map[senderKey]context.CancelFunc{}
	for {
		v, err := s.host.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		all, err := endpoints.List(v, "")
		if err != nil {
			return err
		}
		wanted := map[senderKey]context.CancelFunc{}
		for _, e := range all {
			wanted[e.key()] = running[e.key()]
			if running[e.key()] == nil {
				wanted[e.key()] = s.start(ctx, &wg, e, v)
			}
			delete(running, e.key())
		}
		for _, stop := range running {
			stop()
		}
		running = wanted
		if retry.Sleep(ctx, sendInterval) != nil {
			return nil
		}
	}
}

// senderKey identifies one version of an endpoint's settings. An apply gives several endpoints the same revision.
type senderKey struct {
	herd     string
	revision uint64
}

func (e *endpoint) key() senderKey { return senderKey{e.Herd, e.Revision} }

// sender delivers the events of one herd to one endpoint.
type sender struct {
	*server
	key      senderKey
	client   *client
	feed     governance.Feed
	progress progress       // progress that has not been recorded in Barn yet
	recorded uint64         // the log index last recorded in Barn
	sent     map[string]int // number of events delivered so far, for each run that will have more events
}

func (s *server) start(ctx context.Context, wg *sync.WaitGroup, e endpoint, v barn.View) context.CancelFunc {
	if e.Index > v.Index() { // the state was restored from another cluster's backup
		e.Index = v.Index()
	}
	d := &sender{
		server: s, key: e.key(), client: &client{host: s.host, endpoint: e}, feed: governance.Feed{Barn: s.host.Barn, Prefix: model.StatePrefix},
		progress: progress{Herd: e.Herd, Revision: e.Revision, Index: e.Index}, recorded: e.Index, sent: map[string]int{},
	}
	ctx, cancel := context.WithCancel(ctx)
	wg.Go(func() { d.run(ctx) })
	return cancel
}

func (d *sender) run(ctx context.Context) {
	defer d.deliveryErrs.Delete(d.key)
	delivery.Loop{Send: d.sendBatch, Report: d.report, MinBackoff: sendInterval, MaxBackoff: maxBackoff, PollInterval: sendInterval}.Run(ctx)
}

// report records the result of a batch for the endpoint's status. It logs only the first of consecutive failures.
func (d *sender) report(err error, _ time.Duration) {
	if err == nil {
		d.deliveryErrs.Delete(d.key)
	} else if _, alreadyFailing := d.deliveryErrs.Swap(d.key, err); !alreadyFailing {
		d.host.Log.Warn("cannot deliver OpenLineage events; retrying", "herd", d.progress.Herd, "err", err)
	}
}

// sendBatch sends the events of the next batch of changed runs, records its progress, and reports whether more runs
// are pending.
func (d *sender) sendBatch(ctx context.Context) (more bool, err error) {
	v, err := d.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	changed, err := d.feed.Next(ctx, v, d.progress.Index, runsPerBatch)
	defer d.client.close()
	for i, c := range changed {
		if err = d.send(ctx, v, strings.TrimPrefix(c.Key, model.StatePrefix)); err != nil {
			break
		}
		if i == len(changed)-1 || changed[i+1].Index != c.Index {
			d.progress.Index = c.Index
		}
	}
	if d.progress.Delivered+d.progress.Dropped > 0 || d.progress.Index > d.recorded+maxUnrecordedEntries {
		if recordErr := d.host.ProposeAs(ctx, "system:openlineage", cmdSent, d.progress, "", nil); recordErr != nil {
			return false, errors.Join(err, recordErr)
		}
		d.progress, d.recorded = progress{Herd: d.progress.Herd, Revision: d.progress.Revision, Index: d.progress.Index}, d.progress.Index
	}
	return len(changed) >= runsPerBatch, err
}

// send delivers the events of a run that have not been delivered yet. If the endpoint rejects an event because of
// its content, the event is dropped so that it does not block the others.
func (d *sender) send(ctx context.Context, v barn.View, run string) error {
	spec, ok, err := barn.Get[model.Spec](v, model.SpecPrefix+run)
	if err != nil || !ok || spec.Herd != d.progress.Herd || spec.Program != nil {
		return err
	}
	events, err := Events(ctx, v, d.runs, run)
	if catalog.IsBundleLost(err) {
		d.progress.Dropped, d.progress.DropReason = d.progress.Dropped+1, "run "+run+": "+err.Error()
		return nil
	}
	if err != nil {
		return err
	}
	for ; d.sent[run] < len(events); d.sent[run]++ {
		err := d.client.post(ctx, v, run, events[d.sent[run]])
		r, isHTTPErr := errors.AsType[*delivery.HTTPError](err)
		switch {
		case err == nil:
			d.progress.Delivered++
		case isHTTPErr && r.IsContentError():
			d.progress.Dropped, d.progress.DropReason = d.progress.Dropped+1, "run "+run+": "+r.Error()
		default:
			return err
		}
	}
	if len(events) > 1 { // both START and the final event have been sent
		delete(d.sent, run)
	}
	return nil
}
