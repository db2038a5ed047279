//go:build cluster

package processes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

const minutely = `@herd("shop")
Feature: Sales

  @schedule("* * * * *", zone="Europe/Paris") @param("scheduled", type=time)
  Scenario: Each minute

  @source("file://sales.csv", on_error=skip)

  @sink("file://out/${scheduled}.csv", name="out")
`

// A pipeline runs each minute, also when the leader dies between two, and comes back with a backup. Each minute has
// one run, with the schedule's QOS.
//
//test:covers controlplane/services/schedules controlplane/apiserver internal/calendar
func TestRunsBySchedule(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	c := threeNodes(ctx, t, 0)
	dir := t.TempDir()
	for name, text := range map[string]string{"sales.dsl": minutely, "sales.csv": "shop,price\nA,1.5\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	typed := func(args ...string) {
		t.Helper()
		if _, err := c.CLI.Run(ctx, args...); err != nil {
			t.Fatal(err)
		}
	}
	// runs waits until so many runs ended well, and checks that no two are for the same minute.
	runs := func(count int) {
		t.Helper()
		err := c.Until(ctx, fmt.Sprintf("%d minutes have their runs", count), func() error {
			var all struct {
				Runs []struct {
					ID, Name, State string
					Params          map[string]string
					Terms           struct{ QOS string }
				}
			}
			if err := c.CLI.JSON(ctx, &all, "ps", "--all"); err != nil {
				return err
			}
			ended, minutes := 0, map[string]string{}
			for _, r := range all.Runs {
				at := r.Params["scheduled"]
				if other := minutes[at]; other != "" || r.Name != "sales" {
					t.Fatalf("%s and %s are for %s", r.ID, other, at)
				}
				if r.Terms.QOS != "nightly" {
					t.Fatalf("%s has the QOS %q", r.ID, r.Terms.QOS)
				}
				minutes[at] = r.ID
				if r.State == "succeeded" {
					ended++
				}
			}
			if ended < count {
				return fmt.Errorf("%d of %d runs ended well", ended, len(all.Runs))
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	typed("herd", "put", "shop")
	typed("qos", "put", "nightly")
	typed("job-account", "put", "shop", "--qos", "nightly")
	typed("schedule", "add", filepath.Join(dir, "sales.dsl"), "--qos", "nightly")
	runs(1)
	leader, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := leader.PowerOff(); err != nil {
		t.Fatal(err)
	}
	runs(2)
	if err := leader.Boot(ctx); err != nil {
		t.Fatal(err)
	}

	backup := filepath.Join(dir, "test.barn")
	typed("cluster", "snapshot", backup)
	typed("schedule", "remove", "sales")
	if _, err := c.CLI.Run(ctx, "schedule", "pause", "sales"); err == nil {
		t.Error("a schedule that was removed is paused")
	}
	typed("cluster", "restore", backup, "--yes")
	runs(3)
	typed("schedule", "pause", "sales")
}
