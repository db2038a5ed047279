package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// secretGrants fails with each of its errors, and then grants one secret.
type secretGrants struct {
	grpc.ClientConnInterface
	failures []error
}

func (g *secretGrants) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	if len(g.failures) > 0 {
		defer func() { g.failures = g.failures[1:] }()
		return g.failures[0]
	}
	resp.(*apiv1.SliceGrantResponse).Secrets = map[string][]byte{"db": []byte("hunter2")}
	return nil
}

func TestSecretsAreRemovedFromLogsAndMessages(t *testing.T) {
	const text = "hunter2 is wrong; hunt"
	denied := errs.E(errs.Denied, "grant slice", "the slice is being stopped")
	for name, test := range map[string]struct {
		isAdopted bool
		failure   error
		want      string
	}{
		"launched by this agent": {false, denied, "[secret] is wrong; hunt"},
		"adopted in an outage":   {true, errs.E(errs.Unavailable, "grant slice", "no leader"), "[secret] is wrong; hunt"},
		"adopted too late":       {true, denied, "[secret]"},
	} {
		t.Run(name, func(t *testing.T) {
			a := testAgent(t, fakeKeeper{}.listen(t), fakeNetwork{})
			a.cfg.API = &secretGrants{failures: []error{test.failure}}
			att := a.newAttempt("r/s@1", t.TempDir())
			att.hasSecrets = true
			if !test.isAdopted {
				att.HideSecrets(map[string][]byte{"db": []byte("hunter2")})
			}
			if got := logOf(t, att, text); got != test.want {
				t.Errorf("the log is %q, want %q", got, test.want)
			}
			up := &slicechan.Up{
				Fail:   &slicechan.Fail{Message: text, Hint: text},
				Done:   &slicechan.Done{Counts: map[string]slicechan.Count{"b": {TopReason: text}}},
				Update: &slicechan.StreamUpdate{Status: &checkpoint.Status{Sources: []checkpoint.Source{{Problem: text}}}},
			}
			att.removeSecrets(t.Context(), up)
			for _, got := range []string{up.Fail.Message, up.Fail.Hint, up.Done.Counts["b"].TopReason, up.Update.Status.Sources[0].Problem} {
				if got != test.want {
					t.Errorf("the message has %q, want %q", got, test.want)
				}
			}
		})
	}
}

// logOf returns what is on the disk after a slice has printed text.
func logOf(t *testing.T, att *attempt, text string) string {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	_, err = w.WriteString(text)
	if err := errors.Join(err, w.Close(), att.openLogs("h"), att.captureLog(t.Context(), "stdout", r)); err != nil {
		t.Fatal(err)
	}
	stored, err := os.ReadFile(filepath.Join(att.a.cfg.Dir, "logs", "r%2Fs@1", "stdout.0"))
	if err != nil {
		t.Fatal(err)
	}
	return string(stored)
}
