package admission

import (
	"cmp"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
)

// RefuseTerms is SetTerms for a cluster below state version 3, whose older replicas would drop them, and would choose no GPUs.
func RefuseTerms(s *model.Spec, asked *apiv1.RunTerms) error {
	for _, sl := range s.Slices {
		if sl.Needs.Named.Get(model.GPU) > 0 {
			return errs.E(errs.Unimplemented, "submit run", "slice %s asks for a GPU, which needs state version 3", sl.Name).
				WithField("bundle_digest").WithHint("an operator must upgrade all control nodes first")
		}
	}
	if proto.Size(asked) == 0 {
		return nil
	}
	return errs.E(errs.Unimplemented, "submit run", "a QOS, a nice value, a time limit or a dependency for a pipeline needs state version 3").
		WithField("terms").WithHint("an operator must upgrade all control nodes first")
}

// SetTerms gives a pipeline its place in the rules of the queue, and returns its QOS or nil. A pipeline does not get the
// default QOS of its herd, which may allow preemption or limit its time. asked may be nil.
func SetTerms(d model.Directory, r model.Reader, s *model.Spec, principal string, asked *apiv1.RunTerms) (qos *apiv1.QOS, err error) {
	t := &scheduler.Terms{Pipeline: true, User: principal, Nice: int64(asked.GetNice())}
	if d.User != nil {
		if t.User, err = d.User(r, s.Herd, principal); err != nil {
			return nil, err
		}
	}
	if asked.GetQos() != "" && d.QOS != nil {
		if qos, err = d.QOS(r, s.Herd, asked.GetQos()); err != nil {
			return nil, err
		}
	}
	most, milliCPU := qos.GetMaxTimeSeconds(), int64(0)
	t.QOS, t.Limit = qos.GetName(), cmp.Or(asked.GetTimeLimitSeconds(), most)
	for i := range s.Slices {
		sl := &s.Slices[i]
		if most > 0 && max(t.Limit, sl.TimeSec) > most {
			return nil, errs.E(errs.Invalid, "submit run", "QOS %s allows at most %s", t.QOS, time.Duration(most)*time.Second).
				WithField("terms.qos").WithHint("lower --time and time= in @requires, or choose another --qos")
		}
		if milliCPU += sl.Needs.MilliCPU; t.Limit > 0 && sl.Publish == "" {
			sl.TimeSec = min(cmp.Or(sl.TimeSec, t.Limit), t.Limit)
		}
	}
	t.CPUs, s.Terms = (milliCPU+999)/1000, t
	s.Dependencies, s.AnyDependency = asked.GetDependencies(), asked.GetAnyDependency()
	return qos, nil
}

// RegionsWithinQOS is WithinQOS for each region of a pipeline.
func RegionsWithinQOS(qos *apiv1.QOS, s *model.Spec) (err error) {
	for region := 0; qos != nil && err == nil && region < s.Regions; region++ {
		err = WithinQOS(qos, fmt.Sprint("region ", region), s.Needs(region))
	}
	return err
}

// WithinQOS refuses what a QOS, which may be nil, does not hold even when nothing else runs. what names it in a sentence.
func WithinQOS(qos *apiv1.QOS, what string, needs scheduler.Resources) error {
	name := cmp.Or(needs.Over(scheduler.ResourcesOf(qos.GetMaxPerUser())), needs.Over(scheduler.ResourcesOf(qos.GetMaxTotal())))
	if name == "" {
		return nil
	}
	return errs.E(errs.Exhausted, "", "%s needs more %s than QOS %s allows", what, name, qos.GetName()).WithHint("ask for less, or choose another --qos")
}
