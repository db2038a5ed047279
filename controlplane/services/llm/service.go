// Package llm keeps what steps that ask a language model need beyond one attempt: the providers of each herd, the cache
// of answers, and the ledgers of budgets.
//
// It never sees a prompt or the columns that were sent, only their digest. It stores answers encrypted, and sends no
// request to a provider itself.
package llm

import (
	"context"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
)

const (
	cmdPutProvider    = "llm.put_provider"
	cmdDeleteProvider = "llm.delete_provider"
	cmdStore          = "llm.store"
	cmdDrop           = "llm.drop"
	cmdHold           = "llm.hold"
	cmdCloseLedgers   = "llm.close_ledgers"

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
		New:       func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
		Commands:  register,
		HerdInUse: herdInUse,
		// A restore must not bring back the answers of a subject that was forgotten since.
		FromBackup: dropCache,
	}
}

func register(reg *barn.Registry) {
	since := barn.Since(2)
	reg.Handle(cmdPutProvider, 1, service.Handler(putProvider), since)
	reg.Handle(cmdDeleteProvider, 1, service.Handler(deleteProvider), since)
	reg.Handle(cmdStore, 1, service.Handler(storeAnswers), since, barn.Unaudited())
	reg.Handle(cmdDrop, 1, service.Handler(dropAnswers), since, barn.Unaudited())
	reg.Handle(cmdHold, 1, service.Handler(hold), since, barn.Unaudited())
	reg.Handle(cmdCloseLedgers, 1, service.Handler(closeLedgers), since, barn.Unaudited())
}

type server struct {
	v1.UnimplementedLLMServiceServer
	h *service.Host

	makingKey sync.Mutex
}

// Lead implements service.Leader. Once an hour it deletes expired answers and the ledgers of runs that have ended.
func (s *server) Lead(ctx context.Context) error {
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
