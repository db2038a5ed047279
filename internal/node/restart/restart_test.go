package restart_test

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/restart"
)

// installer records the archive that it receives.
type installer struct {
	restart.Programs
	archive []byte
}

func (*installer) State() *v1.Program { return &v1.Program{} }

func (i *installer) Replace(_ context.Context, _ string, archive io.Reader) (err error) {
	i.archive, err = io.ReadAll(archive)
	return err
}

func TestDownloadIsRetriedWhileUnavailable(t *testing.T) {
	unavailable := errs.E(errs.Unavailable, "", "no reachable control node has a copy")
	for _, tt := range []struct {
		name             string
		err              error
		failures         int
		archive, failure string
	}{
		{"one broken connection", unavailable, 1, "release", ""},
		{"a short outage", unavailable, 20, "release", ""},
		{"a long outage", unavailable, 1000, "", "did not finish within 5m0s: no reachable control node"},
		{"a lost release", errs.E(errs.NotFound, "", "no control node has a copy"), 1, "", "no control node has a copy"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				programs, calls := &installer{}, 0
				orders := restart.Orders{Programs: programs, Log: slog.New(slog.DiscardHandler)}
				orders.Fetch = func(context.Context, string) (io.ReadCloser, error) {
					if calls++; calls <= tt.failures {
						return nil, tt.err
					}
					return io.NopCloser(strings.NewReader("release")), nil
				}
				order := &v1.ReplaceProgram{Id: "order", Release: "sha256:next"}
				if !orders.Accept(order, "boot") {
					t.Fatal("the order was refused")
				}
				orders.Run(t.Context(), order)
				failure := orders.State().Failure
				if string(programs.archive) != tt.archive || !strings.Contains(failure, tt.failure) || tt.failure == "" && failure != "" {
					t.Errorf("installed %q with the failure %q, want %q and %q", programs.archive, failure, tt.archive, tt.failure)
				}
			})
		})
	}
}
