package admission

import (
	"cmp"
	"fmt"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
)

// SetTerms sets a pipeline's scheduling options and returns its QOS, or nil if it has none. A pipeline does not
// inherit its herd's default QOS, because that QOS might allow preemption or impose a time limit. requested may be
// nil.
func SetTerms(d model.Directory, r barn.Reader, s *model.Spec, principal string, requested *apiv1.RunTerms) (qos *apiv1.QOS, err error) {
	t := &scheduler.Terms{Pipeline: true, User: principal, Nice: int64(requested.GetNice())}
	if d.User != nil {
		if t.User, err = d.User(r, s.Herd, principal); err != nil {
			return nil, err
		}
	}
	if requested.GetQos() != "" && d.QOS != nil {
		if qos, err = d.QOS(r, s.Herd, requested.GetQos()); err != nil {
			return nil, err
		}
	}
	maxTime, milliCPU := qos.GetMaxTimeSeconds(), int64(0)
	t.QOS, t.Limit = qos.GetName(), cmp.Or(requested.GetTimeLimitSeconds(), maxTime)
	for i := range s.Slices {
		sl := &s.Slices[i]
		if maxTime > 0 && max(t.Limit, sl.TimeSec) > maxTime {
			return nil, errs.E(errs.Invalid, "submit run", "QOS %s allows at most %s", t.QOS, time.Duration(maxTime)*time.Second).
				WithField("terms.qos").WithHint("lower --time and time= in @requires, or choose another --qos")
		}
		milliCPU += sl.Needs.MilliCPU
		if t.Limit > 0 && sl.Publish == "" {
			sl.TimeSec = min(cmp.Or(sl.TimeSec, t.Limit), t.Limit)
		}
	}
	t.CPUs, s.Terms = (milliCPU+999)/1000, t
	s.Dependencies, s.AnyDependency = requested.GetDependencies(), requested.GetAnyDependency()
	return qos, nil
}

// CheckRegionQOSLimits calls CheckQOSLimits for each region of a pipeline.
func CheckRegionQOSLimits(qos *apiv1.QOS, s *model.Spec) (err error) {
	for region := 0; qos != nil && err == nil && region < s.Regions; region++ {
		err = CheckQOSLimits(qos, fmt.Sprint("region ", region), s.Needs(region))
	}
	return err
}

// CheckQOSLimits rejects a resource request that exceeds the limits of a QOS even when nothing else is running. qos may
// be nil. subject names the requester in the error message.
func CheckQOSLimits(qos *apiv1.QOS, subject string, needs scheduler.Resources) error {
	name := cmp.Or(needs.FirstOverLimit(scheduler.ResourcesOf(qos.GetMaxPerUser())), needs.FirstOverLimit(scheduler.ResourcesOf(qos.GetMaxTotal())))
	if name == "" {
		return nil
	}
	return errs.E(errs.Exhausted, "", "%s needs more %s than QOS %s allows", subject, name, qos.GetName()).WithHint("request less, or choose another --qos")
}
