// Package llm keeps what steps that ask a language model need beyond one attempt: the providers of each herd, the cache
// of answers, and the ledgers of budgets. It runs the program of a provider as a batch job while steps need it, and never
// two jobs for one provider.
//
// It never sees a prompt or the columns that were sent, only their digest. It stores answers encrypted, and sends no
// request to a provider itself.
//
// A provider's program is a job of the admin who put the provider, so it needs no placement, quota or sandbox of its
// own. It starts at a step's first connection and not for a pending run, whose room it could take. Steps reach its port
// through both agents and the leader, so the job needs no network link.
package llm

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/jobs"
)

const (
	cmdPutProvider     = "llm.put_provider"
	cmdPutWithOptions  = "llm.put_provider_with_options" // replicas of state version 2 would drop the options
	cmdDeleteProvider  = "llm.delete_provider"
	cmdStore           = "llm.store"
	cmdDrop            = "llm.drop"
	cmdHold            = "llm.hold"
	cmdCloseLedgers    = "llm.close_ledgers"
	cmdAllow           = "llm.allow"
	cmdCloseAllowances = "llm.close_allowances"
	cmdStart           = "llm.start_program"
	cmdStop            = "llm.stop_program"
	cmdAsk             = "llm.ask_program"
	cmdFollow          = "llm.follow_program"

	principal = "system:llm"
)

// Service defines LLMService.
func Service() service.Definition {
	admins := service.Rule{Allow: service.AtLeast(service.Admin), Herd: service.InRequest}
	nodes := service.Rule{Allow: service.Nodes()}
	return service.Definition{
		Desc: &v1.LLMService_ServiceDesc,
		REST: v1.RegisterLLMServiceHandler,
		Rules: map[string]service.Rule{
			v1.LLMService_PutProvider_FullMethodName:    admins,
			v1.LLMService_ListProviders_FullMethodName:  {Allow: service.AtLeast(service.Viewer), Herd: service.InRequest},
			v1.LLMService_DeleteProvider_FullMethodName: admins,
			v1.LLMService_Call_FullMethodName:           nodes,
			v1.LLMService_Route_FullMethodName:          nodes,
		},
		New:         func(h *service.Host, r *runs.Manager) any { return &server{h: h, jobs: jobs.NewDelegate(h, r)} },
		RunCommands: register,
		HerdInUse:   herdInUse,
		HerdDeleted: dropHerdCache,
		// A restore must not bring back the answers of a subject that was forgotten since.
		FromBackup: dropCache,
	}
}

func register(reg *barn.Registry, control lifecycle.Control) {
	since, c := barn.Since(2), commands{control}
	reg.Handle(cmdPutProvider, 1, service.Handler(c.putProvider), since)
	reg.Handle(cmdPutWithOptions, 1, service.Handler(c.putProvider), barn.Since(3))
	reg.Handle(cmdDeleteProvider, 1, service.Handler(c.deleteProvider), since)
	reg.Handle(cmdStart, 1, service.Handler(startProgram), since)
	reg.Handle(cmdStop, 1, service.Handler(c.stopProgram), since)
	reg.Handle(cmdAsk, 1, service.Handler(askProgram), since, barn.Unaudited())
	reg.Handle(cmdFollow, 1, service.Handler(followProgram), since, barn.Unaudited())
	reg.Handle(cmdStore, 1, service.Handler(storeAnswers), since, barn.Unaudited())
	reg.Handle(cmdDrop, 1, service.Handler(dropAnswers), since, barn.Unaudited())
	reg.Handle(cmdHold, 1, service.Handler(hold), since, barn.Unaudited())
	reg.Handle(cmdCloseLedgers, 1, service.Handler(closeLedgers), since, barn.Unaudited())
	reg.Handle(cmdAllow, 1, service.Handler(allow), barn.Since(3), barn.Unaudited())
	reg.Handle(cmdCloseAllowances, 1, service.Handler(closeAllowances), barn.Since(3), barn.Unaudited())
}

// commands has the handlers that cancel jobs.
type commands struct{ control lifecycle.Control }

type server struct {
	v1.UnimplementedLLMServiceServer
	h    *service.Host
	jobs *jobs.Delegate

	makingKey sync.Mutex
}

// Lead implements service.Leader.
func (s *server) Lead(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.sweep(ctx) })
	g.Go(func() error { return s.supervise(ctx) })
	return g.Wait()
}

// sweep deletes expired answers and the budgets of runs and periods that have ended, once an hour.
func (s *server) sweep(ctx context.Context) error {
	for {
		if err := s.expire(ctx, time.Now()); err != nil {
			return err
		}
		if err := s.sweepLedgers(ctx); err != nil {
			return err
		}
		select {
		case <-time.After(time.Hour):
		case <-ctx.Done():
			return nil
		}
	}
}
