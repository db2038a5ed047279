package apiserver

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services"
)

// serviceSet runs the services of package services on one replica.
type serviceSet struct {
	defs    []service.Definition
	servers []any // by index of defs, after start
}

func (s *serviceSet) start(h *Host, r *runs.Manager) {
	for _, d := range s.defs {
		s.servers = append(s.servers, d.New(&h.Host, r))
	}
}

func (s *serviceSet) register(r grpc.ServiceRegistrar) {
	for i, d := range s.defs {
		r.RegisterService(d.Desc, s.servers[i])
	}
}

// lead runs the leader's loops until ctx ends. A loop that fails starts again alone, so runs are not disturbed.
func (s *serviceSet) lead(ctx context.Context, h *Host) {
	var wg sync.WaitGroup
	for i, server := range s.servers {
		if l, ok := server.(service.Leader); ok {
			wg.Go(func() { again(ctx, h.Log, s.defs[i].Desc.ServiceName, func() error { return l.Lead(ctx) }) })
		}
	}
	wg.Wait()
}

func (s *serviceSet) commands(reg *barn.Registry, control lifecycle.Control) {
	for _, d := range s.defs {
		if d.Commands != nil {
			d.Commands(reg)
		}
		if d.RunCommands != nil {
			d.RunCommands(reg, control)
		}
	}
}

func (s *serviceSet) herdInUse(tx *barn.Tx, herd string) (why []string) {
	for _, d := range s.defs {
		if d.HerdInUse != nil {
			why = append(why, d.HerdInUse(tx, herd)...)
		}
	}
	return why
}

func (s *serviceSet) herdDeleted(tx *barn.Tx, m barn.Meta, herd string) (err error) {
	for _, d := range s.defs {
		if err == nil && d.HerdDeleted != nil {
			err = d.HerdDeleted(tx, m, herd)
		}
	}
	return err
}

func (s *serviceSet) runFailed(tx *barn.Tx, spec *model.Spec, state *model.State) error {
	for _, d := range s.defs {
		if d.RunFailed == nil {
			continue
		}
		if err := d.RunFailed(tx, spec, state); err != nil {
			return err
		}
	}
	return nil
}

func (s *serviceSet) runCommitted(tx *barn.Tx, m barn.Meta, spec *model.Spec, outputs []model.Output) (err error) {
	for _, d := range s.defs {
		if err == nil && d.RunCommitted != nil && tx.StateVersion() >= 2 {
			err = d.RunCommitted(tx, m, spec, outputs)
		}
	}
	return err
}

func (s *serviceSet) programChanged(tx *barn.Tx, p *lifecycle.ProgramStatus) (err error) {
	for _, d := range s.defs {
		if err == nil && d.ProgramChanged != nil {
			err = d.ProgramChanged(tx, p)
		}
	}
	return err
}

func servicesFromBackup(backup *barn.Tx) (err error) {
	for _, d := range services.All() {
		if err == nil && d.FromBackup != nil {
			err = d.FromBackup(backup)
		}
	}
	return err
}

// restoringServices lets each service keep parts of the present state in a backup.
func restoringServices(backup *barn.Tx, now barn.View) {
	for _, d := range services.All() {
		if d.Restoring != nil {
			d.Restoring(backup, now)
		}
	}
}

func (s *serviceSet) runMeasured(tx *barn.Tx, m *lifecycle.Measured) error {
	for _, d := range s.defs {
		if d.RunMeasured == nil {
			continue
		}
		if err := d.RunMeasured(tx, m); err != nil {
			return err
		}
	}
	return nil
}

// serviceRoutes returns the REST routes of the services.
func serviceRoutes() []rest.Routes {
	var out []rest.Routes
	for _, d := range services.All() {
		if d.REST != nil {
			out = append(out, d.REST)
		}
	}
	return out
}
