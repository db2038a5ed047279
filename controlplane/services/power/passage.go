package power

import (
	"context"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/power/bmc"
)

const (
	stopWithin = 5 * time.Minute
	wakeWithin = 15 * time.Minute
	wakeTries  = 3
	// powerWithin is how long a BMC may say "off" after it has accepted the order. Real ones need up to 46 s.
	powerWithin = 3 * time.Minute
)

// passage is a node on its way into sleep or out of it.
type passage struct {
	*server
	record
	model.Sleep
}

func (s *server) change(ctx context.Context, c phaseChange) error {
	return s.h.ProposeAs(ctx, service.ClusterPrincipal, cmdSleep, c, "", nil)
}

// follow returns when the phase is over. Only a leader gets the view, so a deposed one gives no further order.
func (p passage) follow(ctx context.Context) error {
	step := p.stop()
	if p.Phase == model.NodeWaking {
		step = p.wake()
	}
	for ; ; service.Wait(ctx, p.h.Scaled(lookEvery)) {
		v, err := p.h.Barn.View(ctx, barn.Linearizable)
		if err != nil {
			return err
		}
		ns, _, err := model.Get[model.NodeState](v, model.NodePrefix+p.Node)
		if err != nil || ctx.Err() != nil || ns.Sleep.Phase != p.Phase || !ns.Sleep.Since.Equal(p.Since) {
			return err
		}
		if c := step(ctx, v); c != nil {
			c.Node, c.From = p.Node, p.Phase
			return p.change(ctx, *c)
		}
	}
}

// A step returns nil while its phase goes on.
type step func(context.Context, barn.View) *phaseChange

func (p passage) stop() step {
	pressed := false
	return func(ctx context.Context, v barn.View) *phaseChange {
		ask := func(a bmc.Action) bmc.State {
			return bmc.State(p.askRecorded(ctx, v, p.record, order{Action: string(a)}).State)
		}
		late, alive := time.Since(p.Since) > p.h.Scaled(stopWithin), p.runs.Alive(p.Node)
		switch {
		case late && alive:
			p.report(ctx, p.Node, "the node has not shut down for its sleep", "check that this BMC belongs to it, and that it obeys its power button")
			return &phaseChange{}
		case late && ask(bmc.Off) != bmc.IsOff:
			return &phaseChange{}
		case !alive && ask("") == bmc.IsOff:
			return &phaseChange{To: model.NodeAsleep}
		case alive && !pressed && ask("") == bmc.IsOn:
			pressed = ask(bmc.Shutdown) == bmc.Changing
		}
		return nil
	}
}

// wake gives the order until the BMC accepts it, and then only watches: some BMCs refuse a repetition.
func (p passage) wake() step {
	tries, accepted, on := 0, time.Time{}, false
	return func(ctx context.Context, v barn.View) *phaseChange {
		if accepted.IsZero() {
			answer := p.askRecorded(ctx, v, p.record, order{Action: string(bmc.On), noWait: true})
			// A BMC that is still changing the state may have had the order from the previous leader.
			if tries++; answer.Problem == "" || bmc.State(answer.State) == bmc.Changing {
				accepted, on = time.Now(), bmc.State(answer.State) == bmc.IsOn
			} else if tries == wakeTries {
				return &phaseChange{Drain: "it could not be woken: " + answer.Problem}
			}
			return nil
		}
		if within := p.h.Scaled(powerWithin); !on && time.Since(accepted) > within {
			if on = bmc.State(p.askRecorded(ctx, v, p.record, order{}).State) != bmc.IsOff; !on {
				return &phaseChange{Drain: "it could not be woken: the BMC has accepted the order, but the machine is still off after " + within.String()}
			}
		}
		if within := p.h.Scaled(wakeWithin); time.Since(p.Since) > within {
			return &phaseChange{Drain: "it was switched on, and has not reported within " + within.String() + "; look at its console"}
		}
		return nil
	}
}
