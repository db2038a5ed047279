// Package llm stores the state that language model steps need across attempts: each herd's providers, the answer
// cache, and the budget ledgers. A provider may have a program, which is a model server that the cluster hosts. The
// package runs that program as a batch job while steps need it, with at most one job per provider.
//
// The package never sees a prompt or the column values that a step sent to the model, only their digest. It stores
// answers encrypted, and does not send requests to providers itself.
//
// A provider's program runs as an ordinary job owned by the admin who configured the provider, so it needs no
// separate placement, quota or sandbox logic. The job starts when a step first connects. It is not started while the
// run is still pending, because the job could then take the capacity that the run needs. A step's connection is
// relayed through the agent on the step's node, then the leader, and then the agent on the job's node, so the job
// needs no network link.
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
	"github.com/runink/runink/internal/retry"
)

const (
	cmdPutProvider     = "llm.put_provider"
	cmdPutWithOptions  = "llm.put_provider_with_options" // a separate command, because replicas at state version 2 would drop the options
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
	nodes := service.Rule{Allow: service.NodeRoles()}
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
		// A restore must not bring back answers about a subject that has been forgotten since the backup.
		FromBackup: dropCache,
	}
}

func register(reg *barn.Registry, control lifecycle.Control) {
	c := commands{control}
	reg.Handle(cmdPutProvider, 1, barn.JSONHandler(c.putProvider))
	reg.Handle(cmdPutWithOptions, 1, barn.JSONHandler(c.putProvider))
	reg.Handle(cmdDeleteProvider, 1, barn.JSONHandler(c.deleteProvider))
	reg.Handle(cmdStart, 1, barn.JSONHandler(startProgram))
	reg.Handle(cmdStop, 1, barn.JSONHandler(c.stopProgram))
	reg.Handle(cmdAsk, 1, barn.JSONHandler(recordConnectAttempt), barn.Unaudited())
	reg.Handle(cmdFollow, 1, barn.JSONHandler(applyObservation), barn.Unaudited())
	reg.Handle(cmdStore, 1, barn.JSONHandler(storeAnswers), barn.Unaudited())
	reg.Handle(cmdDrop, 1, barn.JSONHandler(dropAnswers), barn.Unaudited())
	reg.Handle(cmdHold, 1, barn.JSONHandler(holdBudget), barn.Unaudited())
	reg.Handle(cmdCloseLedgers, 1, barn.JSONHandler(closeLedgers), barn.Unaudited())
	reg.Handle(cmdAllow, 1, barn.JSONHandler(holdAllowance), barn.Unaudited())
	reg.Handle(cmdCloseAllowances, 1, barn.JSONHandler(closeAllowances), barn.Unaudited())
}

// commands holds the command handlers that need to cancel jobs.
type commands struct{ control lifecycle.Control }

type server struct {
	v1.UnimplementedLLMServiceServer
	h    *service.Host
	jobs *jobs.Delegate

	keyMu sync.Mutex
}

// Lead implements service.Leader.
func (s *server) Lead(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.sweep(ctx) })
	g.Go(func() error { return s.supervise(ctx) })
	return g.Wait()
}

// sweep runs once an hour. It deletes expired answers, and the budgets of finished runs and past periods.
func (s *server) sweep(ctx context.Context) error {
	for {
		if err := s.expire(ctx, time.Now()); err != nil {
			return err
		}
		if err := s.sweepLedgers(ctx); err != nil {
			return err
		}
		if retry.Sleep(ctx, time.Hour) != nil {
			return nil
		}
	}
}
