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
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/catalog"
)

const (
	sendEvery    = time.Second
	longestPause = time.Minute
	sendRuns     = 256 // in one batch, whose progress is one Raft entry
	// A herd without runs records its position after so many log entries, so that a new leader has little to look through.
	recordEvery = 100_000
)

// Lead implements service.Leader: it keeps one sender for each endpoint, so that a slow endpoint delays no other herd.
func (s *server) Lead(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running := map[uint64]context.CancelFunc{} // by endpoint.Set
	for {
		v, err := s.host.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		all, err := endpoints.List(v, "")
		if err != nil {
			return err
		}
		wanted := map[uint64]context.CancelFunc{}
		for _, e := range all {
			if wanted[e.Set] = running[e.Set]; running[e.Set] == nil {
				wanted[e.Set] = s.start(ctx, &wg, e, v)
			}
			delete(running, e.Set)
		}
		for _, stop := range running {
			stop()
		}
		running = wanted
		if !pause(ctx, sendEvery) {
			return nil
		}
	}
}

func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// sender delivers the events of one herd to one endpoint.
type sender struct {
	*server
	client   *client
	feed     governance.Feed
	done     progress       // what is not recorded yet
	recorded uint64         // the log index that is recorded
	sent     map[string]int // number of events that were delivered, of runs that have more to come
}

func (s *server) start(ctx context.Context, wg *sync.WaitGroup, e endpoint, v barn.View) context.CancelFunc {
	if e.Index > v.Index() { // the state comes from the backup of another cluster
		e.Index = v.Index()
	}
	d := &sender{
		server: s, client: &client{host: s.host, to: e}, feed: governance.Feed{Barn: s.host.Barn, Prefix: model.StatePrefix},
		done: progress{Herd: e.Herd, Set: e.Set, Index: e.Index}, recorded: e.Index, sent: map[string]int{},
	}
	ctx, cancel := context.WithCancel(ctx)
	wg.Go(func() { d.run(ctx) })
	return cancel
}

func (d *sender) run(ctx context.Context) {
	defer d.problems.Delete(d.done.Set)
	for wait := sendEvery; ; {
		more, err := d.batch(ctx)
		var asked time.Duration
		if err == nil {
			d.problems.Delete(d.done.Set)
			if wait = sendEvery; more {
				continue
			}
		} else {
			if _, known := d.problems.Swap(d.done.Set, err); !known && ctx.Err() == nil {
				d.host.Log.Warn("OpenLineage events are not delivered and will be sent again", "herd", d.done.Herd, "err", err)
			}
			if r, ok := errors.AsType[*service.Refusal](err); ok {
				asked = r.RetryAfter
			}
		}
		if !pause(ctx, max(wait, asked)) {
			return
		}
		if err != nil {
			wait = min(2*wait, longestPause)
		}
	}
}

// batch sends the runs that changed next, records how far it got, and reports whether more runs wait.
func (d *sender) batch(ctx context.Context) (more bool, err error) {
	v, err := d.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	changed, err := d.feed.Next(ctx, v, d.done.Index, sendRuns)
	defer d.client.close()
	for i, c := range changed {
		if err = d.send(ctx, v, strings.TrimPrefix(c.Key, model.StatePrefix)); err != nil {
			break
		}
		if i == len(changed)-1 || changed[i+1].Index != c.Index {
			d.done.Index = c.Index
		}
	}
	if d.done.Delivered+d.done.Dropped > 0 || d.done.Index > d.recorded+recordEvery {
		if recordErr := d.host.ProposeAs(ctx, "system:openlineage", cmdSent, d.done, "", nil); recordErr != nil {
			return false, errors.Join(err, recordErr)
		}
		d.done, d.recorded = progress{Herd: d.done.Herd, Set: d.done.Set, Index: d.done.Index}, d.done.Index
	}
	return len(changed) >= sendRuns, err
}

// send delivers those events of a run that it has not delivered yet. An event that the endpoint refuses for its content is
// given up, so that it does not hold back the others.
func (d *sender) send(ctx context.Context, v barn.View, run string) error {
	spec, ok, err := model.Get[model.Spec](v, model.SpecPrefix+run)
	if err != nil || !ok || spec.Herd != d.done.Herd || spec.Program != nil {
		return err
	}
	events, err := Events(ctx, v, d.runs, run)
	if catalog.Lost(err) {
		d.done.Dropped, d.done.DroppedWhy = d.done.Dropped+1, "run "+run+": "+err.Error()
		return nil
	}
	if err != nil {
		return err
	}
	for ; d.sent[run] < len(events); d.sent[run]++ {
		err := d.client.post(ctx, v, run, events[d.sent[run]])
		r, refused := errors.AsType[*service.Refusal](err)
		switch {
		case err == nil:
			d.done.Delivered++
		case refused && r.OfContent():
			d.done.Dropped, d.done.DroppedWhy = d.done.Dropped+1, "run "+run+": "+r.Error()
		default:
			return err
		}
	}
	if len(events) > 1 { // START, and the run's end
		delete(d.sent, run)
	}
	return nil
}
