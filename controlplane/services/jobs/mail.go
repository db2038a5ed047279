package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/notices"
	"github.com/runink/runink/internal/job"
)

// admitMail completes the addresses of a job's mail. If none can be sent, the job runs without, and the notice says why.
func admitMail(v barn.View, u *v1.User, spec *v1.JobSpec) (notice string, err error) {
	to := cmp.Or(spec.MailTo, u.Name)
	if spec.MailTo = ""; len(spec.MailOn) == 0 {
		return "", nil
	}
	addresses, why, err := notices.JobAddresses(v, strings.Split(to, ","))
	if spec.MailTo = strings.Join(addresses, ","); why != "" {
		spec.MailOn, notice = nil, "no mail is sent about this job, because "+why
	}
	return notice, err
}

func (r *record) mails(events ...string) bool {
	return slices.ContainsFunc(events, func(e string) bool { return slices.Contains(r.Spec.MailOn, e) })
}

// mailsTasks reports whether the mail is about each task, and not about a whole array.
func (r *record) mailsTasks() bool { return !r.isArray() || r.mails("ARRAY_TASKS") }

// mail has a letter sent. Its subject has Slurm's form, by which people's filters sort.
func (r *record) mail(tx *barn.Tx, now time.Time, t *task, what string) error {
	id := fmt.Sprint(r.ID)
	subject := "Slurm Job_id=" + id
	if r.isArray() && t != nil {
		id = fmt.Sprintf("%d_%d", r.ID, t.Index)
		subject = fmt.Sprintf("Slurm Array Task Job_id=%s (%d)", id, t.ID)
	} else if r.isArray() {
		subject = fmt.Sprintf("Slurm Array Summary Job_id=%d_* (%[1]d)", r.ID)
	}
	text := fmt.Sprintf("Job %s of user %s, in account %s and partition %s.\n", id, r.User, r.Spec.Herd, r.Spec.Partition)
	if t != nil && t.Message != "" {
		text += t.Message + "\n"
	}
	return notices.OweLetter(tx, notices.Letter{
		ID: fmt.Sprintf("%d.%s.%s", tx.Index(), id, strings.Trim(strings.Fields(what)[0], ",")), To: strings.Split(r.Spec.MailTo, ","), Time: now,
		Subject: subject + " Name=" + r.Spec.Name + " " + what, Text: text + "`sacct -j " + id + "` shows more.\n",
	})
}

// mailTask tells of a task that has changed. It is called before the record notes that a task has run.
func (r *record) mailTask(tx *barn.Tx, now time.Time, before, t task) error {
	about := &t
	if !r.mailsTasks() {
		about = nil
	}
	switch {
	case len(r.Spec.MailOn) == 0:
	case t.State == job.Running && before.State == job.Pending && r.mails("BEGIN") && (about != nil || !r.Ran):
		return r.mail(tx, now, about, "Began, Queued time "+clock(now.Sub(r.Submitted)))
	case about == nil:
	case t.Restarts > before.Restarts && r.mails("REQUEUE"):
		return r.mail(tx, now, about, "Requeued, Run time "+clock(now.Sub(cmp.Or(before.Started, now))))
	case !t.Ended.IsZero():
		word, failed := "Ended", t.State != job.Completed && t.State != job.Cancelled
		if failed {
			word = "Failed"
		}
		if r.mails("END") || failed && r.mails("FAIL") || t.State == job.Timeout && r.mails("TIME_LIMIT") {
			return r.mail(tx, now, about, fmt.Sprintf("%s, Run time %s, %s, ExitCode %d", word, clock(now.Sub(cmp.Or(t.Started, now))), t.State, t.Code))
		}
	}
	return nil
}

// mailEnd tells of the end of a whole array, or of a job that was cancelled before it had a task.
func (r *record) mailEnd(tx *barn.Tx) error {
	switch {
	case !r.isArray() && len(r.Dropped) > 0 && r.mails("END"):
		return r.mail(tx, r.Ended, nil, "Ended, Run time 00:00:00, "+job.Cancelled)
	case r.mailsTasks():
	case r.Failed && r.mails("END", "FAIL"):
		return r.mail(tx, r.Ended, nil, "Failed, not all elements have completed")
	case r.mails("END"):
		return r.mail(tx, r.Ended, nil, "Ended, "+job.Completed)
	}
	return nil
}

func (r *record) mailInvalid(tx *barn.Tx, now time.Time) error {
	if !r.mails("INVALID_DEPEND") {
		return nil
	}
	return r.mail(tx, now, nil, "Invalid dependency")
}

func clock(d time.Duration) string {
	s := int64(d / time.Second)
	return fmt.Sprintf("%02d:%02d:%02d", s/3600, s/60%60, s%60)
}
