package service

import (
	"maps"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
)

// Set is all services of a server. Its methods call them in their order, on which replicas depend.
type Set []Definition

// Policy joins the rules of all services.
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

// HerdInUse joins the reasons of all services.
func (s Set) HerdInUse(tx *barn.Tx, herd string) (why []string) {
	for _, d := range s {
		if d.HerdInUse != nil {
			why = append(why, d.HerdInUse(tx, herd)...)
		}
	}
	return why
}

// HerdDeleted calls Definition.HerdDeleted of each service, until one fails.
func (s Set) HerdDeleted(tx *barn.Tx, m barn.Meta, herd string) (err error) {
	for _, d := range s {
		if err == nil && d.HerdDeleted != nil {
			err = d.HerdDeleted(tx, m, herd)
		}
	}
	return err
}

// RunCommitted calls Definition.RunCommitted of each service, until one fails.
func (s Set) RunCommitted(tx *barn.Tx, m barn.Meta, spec *model.Spec, outputs []model.Output) (err error) {
	for _, d := range s {
		if err == nil && d.RunCommitted != nil && tx.StateVersion() >= 2 {
			err = d.RunCommitted(tx, m, spec, outputs)
		}
	}
	return err
}

// RunFailed calls Definition.RunFailed of each service, until one fails.
func (s Set) RunFailed(tx *barn.Tx, spec *model.Spec, state *model.State) (err error) {
	for _, d := range s {
		if err == nil && d.RunFailed != nil {
			err = d.RunFailed(tx, spec, state)
		}
	}
	return err
}

// RunMeasured calls Definition.RunMeasured of each service, until one fails.
func (s Set) RunMeasured(tx *barn.Tx, m *lifecycle.Measured) (err error) {
	for _, d := range s {
		if err == nil && d.RunMeasured != nil {
			err = d.RunMeasured(tx, m)
		}
	}
	return err
}

// ProgramChanged calls Definition.ProgramChanged of each service, until one fails.
func (s Set) ProgramChanged(tx *barn.Tx, p *lifecycle.ProgramStatus) (err error) {
	for _, d := range s {
		if err == nil && d.ProgramChanged != nil {
			err = d.ProgramChanged(tx, p)
		}
	}
	return err
}

// SliceEnded calls Definition.SliceEnded of each service, until one fails.
func (s Set) SliceEnded(tx *barn.Tx, e *lifecycle.EndedSlice) (err error) {
	for _, d := range s {
		if err == nil && d.SliceEnded != nil {
			err = d.SliceEnded(tx, e)
		}
	}
	return err
}

// JobsDecided calls Definition.JobsDecided of each service, until one fails.
func (s Set) JobsDecided(tx *barn.Tx, now time.Time, jobs []uint64) (err error) {
	for _, d := range s {
		if err == nil && d.JobsDecided != nil {
			err = d.JobsDecided(tx, now, jobs)
		}
	}
	return err
}

// FromBackup calls Definition.FromBackup of each service, until one fails.
func (s Set) FromBackup(backup *barn.Tx) (err error) {
	for _, d := range s {
		if err == nil && d.FromBackup != nil {
			err = d.FromBackup(backup)
		}
	}
	return err
}

// Restoring lets each service keep parts of the present state in a backup.
func (s Set) Restoring(backup *barn.Tx, now barn.View) {
	for _, d := range s {
		if d.Restoring != nil {
			d.Restoring(backup, now)
		}
	}
}
