package model

import "github.com/runink/runink/controlplane/scheduler"

// Divided records that the current attempt of a job has other slices than the job was submitted with.
type Divided struct {
	Tasks     []int                 `json:"tasks"`     // by slice
	Submitted []scheduler.Resources `json:"submitted"` // the needs of the submitted slices
}

// DividedInto returns a copy of a waiting job's spec with one slice for each element of tasks. s.Division must allow
// the tasks.
func (s *Spec) DividedInto(tasks []int) *Spec {
	d := &Divided{Tasks: tasks}
	for i := range s.Slices {
		d.Submitted = append(d.Submitted, s.Slices[i].Needs)
	}
	return s.withSlices(s.Division.Needs(tasks), d)
}

// Undivided is the inverse of DividedInto.
func (s *Spec) Undivided() *Spec { return s.withSlices(s.Divided.Submitted, nil) }

func (s *Spec) withSlices(needs []scheduler.Resources, d *Divided) *Spec {
	out := *s
	out.Slices, out.Divided = make([]SliceSpec, len(needs)), d
	out.Terms = s.Division.TermsOn(len(needs), s.Terms)
	for i := range needs {
		out.Slices[i] = s.Slices[0]
		out.Slices[i].Name, out.Slices[i].Needs = scheduler.JobSliceName(i), needs[i]
		out.Slices[i].Labels = s.Division.LabelsAt(i, s.Slices[0].Labels)
	}
	return &out
}
