package service

import (
	"maps"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
)

// Set is the list of a server's services. Its methods call the services in list order, which must be the same on
// every replica.
type Set []Definition

// Policy merges the rules of all services.
func (s Set) Policy() Policy {
	all := Policy{}
	for _, d := range s {
		maps.Copy(all, d.Rules)
	}
	return all
}

// Commands registers the commands of all services.
func (s Set) Commands(reg *barn.Registry, control lifecycle.Control) {
	for _, d := range s {
		if d.Commands != nil {
			d.Commands(reg)
		}
		if d.RunCommands != nil {
			d.RunCommands(reg, control)
		}
	}
}

// HerdInUse collects from all services the reasons why a herd cannot be deleted.
func (s Set) HerdInUse(tx *barn.Tx, herd string) (reasons []string) {
	for _, d := range s {
		if d.HerdInUse != nil {
			reasons = append(reasons, d.HerdInUse(tx, herd)...)
		}
	}
	return reasons
}

// HerdDeleted calls Definition.HerdDeleted for each service, and stops at the first error.
func (s Set) HerdDeleted(tx *barn.Tx, m barn.Meta, herd string) (err error) {
	for _, d := range s {
		if err == nil && d.HerdDeleted != nil {
			err = d.HerdDeleted(tx, m, herd)
		}
	}
	return err
}

// RunCommitted calls Definition.RunCommitted for each service, and stops at the first error.
func (s Set) RunCommitted(tx *barn.Tx, m barn.Meta, spec *model.Spec, outputs []model.Output) (err error) {
	for _, d := range s {
		if err == nil && d.RunCommitted != nil && tx.Has(feature.CommitHooks) {
			err = d.RunCommitted(tx, m, spec, outputs)
		}
	}
	return err
}

// RunFailed calls Definition.RunFailed for each service, and stops at the first error.
func (s Set) RunFailed(tx *barn.Tx, spec *model.Spec, state *model.State) (err error) {
	for _, d := range s {
		if err == nil && d.RunFailed != nil {
			err = d.RunFailed(tx, spec, state)
		}
	}
	return err
}

// RunMeasured calls Definition.RunMeasured for each service, and stops at the first error.
func (s Set) RunMeasured(tx *barn.Tx, m *lifecycle.Measured) (err error) {
	for _, d := range s {
		if err == nil && d.RunMeasured != nil {
			err = d.RunMeasured(tx, m)
		}
	}
	return err
}

// ProgramChanged calls Definition.ProgramChanged for each service, and stops at the first error.
func (s Set) ProgramChanged(tx *barn.Tx, p *lifecycle.ProgramStatus) (err error) {
	for _, d := range s {
		if err == nil && d.ProgramChanged != nil {
			err = d.ProgramChanged(tx, p)
		}
	}
	return err
}

// SliceEnded calls Definition.SliceEnded for each service, and stops at the first error.
func (s Set) SliceEnded(tx *barn.Tx, e *lifecycle.EndedSlice) (err error) {
	for _, d := range s {
		if err == nil && d.SliceEnded != nil {
			err = d.SliceEnded(tx, e)
		}
	}
	return err
}

// JobsDecided calls Definition.JobsDecided for each service, and stops at the first error.
func (s Set) JobsDecided(tx *barn.Tx, now time.Time, jobs []uint64) (err error) {
	for _, d := range s {
		if err == nil && d.JobsDecided != nil {
			err = d.JobsDecided(tx, now, jobs)
		}
	}
	return err
}

// FromBackup calls Definition.FromBackup for each service, and stops at the first error.
func (s Set) FromBackup(backup *barn.Tx) (err error) {
	for _, d := range s {
		if err == nil && d.FromBackup != nil {
			err = d.FromBackup(backup)
		}
	}
	return err
}

// Recovering calls Definition.Recovering for each service, and stops at the first error.
func (s Set) Recovering(tx *barn.Tx) (err error) {
	for _, d := range s {
		if err == nil && d.Recovering != nil && tx.Has(feature.Recovery) {
			err = d.Recovering(tx)
		}
	}
	return err
}

// Restoring lets each service copy parts of the current state into a backup that is being restored.
func (s Set) Restoring(backup *barn.Tx, current barn.View) {
	for _, d := range s {
		if d.Restoring != nil {
			d.Restoring(backup, current)
		}
	}
}
