package job

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/getent"
	"github.com/runink/runink/internal/slurm/job"
)

const (
	// enrolInterval is how long a report about a user counts as current, so that a burst of submissions needs one.
	enrolInterval = time.Minute
	// enrolTimeout limits how long a slow name service delays a submission. The cluster then uses the recorded groups.
	enrolTimeout = 10 * time.Second
)

// enroller reports a user's identity and groups to the leader before the user submits a job.
type enroller struct {
	leader apiv1.JobServiceClient

	mu      sync.Mutex
	reports map[uint32]*enrolReport // by uid
}

type enrolReport struct {
	once    sync.Once
	expires time.Time
}

// enrol reports a user unless a recent report exists. It returns a notice for the user. A failure is only a notice,
// because the leader may know the user already.
func (e *enroller) enrol(ctx context.Context, uid uint32) (notice string) {
	e.reportOf(uid).once.Do(func() {
		// The report counts for the user's other submissions too, so it must not end with this one.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), enrolTimeout)
		defer cancel()
		var err error
		switch notice, err = e.send(ctx, uid); {
		case errors.Is(err, errs.Unavailable) && ctx.Err() == nil: // The submission will fail too, and be retried.
			e.forget(uid)
		case err != nil:
			notice = "the cluster has not updated your groups: " + err.Error()
		}
	})
	return notice
}

func (e *enroller) reportOf(uid uint32) *enrolReport {
	e.mu.Lock()
	defer e.mu.Unlock()
	if r := e.reports[uid]; r == nil || time.Now().After(r.expires) {
		e.reports[uid] = &enrolReport{expires: time.Now().Add(enrolInterval)}
	}
	return e.reports[uid]
}

// forget makes the next submission of a user send a new report.
func (e *enroller) forget(uid uint32) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.reports, uid)
}

func (e *enroller) send(ctx context.Context, uid uint32) (notice string, err error) {
	if !job.IsRegularID(uid) {
		return "", nil
	}
	// A probe spares the name service.
	_, err = e.leader.Enrol(ctx, &apiv1.EnrolRequest{Uid: uid})
	if errors.Is(err, errs.NotFound) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	req, err := getent.Identity(ctx, uid)
	if req == nil {
		return "", err
	}
	resp, err := e.leader.Enrol(ctx, req)
	return resp.GetNotice(), err
}

// submit enrols the caller, and then calls submit. A user who is denied may just have joined a group, so the next
// attempt asks the name service again. e is nil on a node that has no name service.
func (e *enroller) submit(ctx context.Context, uid uint32, submit func() (*apiv1.SubmitJobResponse, error)) (*apiv1.SubmitJobResponse, error) {
	if e == nil {
		return submit()
	}
	notice := e.enrol(ctx, uid)
	resp, err := submit()
	if errors.Is(err, errs.Denied) {
		e.forget(uid)
	}
	if notice == "" || errors.Is(err, errs.Unavailable) { // An outage explains itself.
		return resp, err
	}
	if err != nil {
		return nil, errs.Wrap(notice, err)
	}
	resp.Notice = strings.TrimSuffix(notice+"; "+resp.Notice, "; ")
	return resp, nil
}
