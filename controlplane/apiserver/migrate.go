package apiserver

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/services/cluster"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/retry"
)

// State below barn.MinStateVersion is converted here, once. The replicas replay the log under its own version, the
// leader raises the version when all control nodes support that, and each replica takes a snapshot. Until then a
// replica refuses requests and runs none of the leader's loops, so no other code outside the command handlers ever sees
// such state. Nothing is proposed before the raise, so the old release can still open the state if the migration is
// abandoned.

// migrationInterval is how often a replica looks at the state and the other control nodes while it waits.
const migrationInterval = 250 * time.Millisecond

// hasOldState reports whether v is a cluster's state that needs the migration. A replica that has not received any
// state yet also has the lowest version.
func (s *server) hasOldState(v barn.View) bool {
	if v.StateVersion() >= s.o.MinStateVersion {
		return false
	}
	_, hasCluster := v.Get(identity.ClusterKey)
	return hasCluster
}

// checkMigrated returns an error while this replica must not serve requests.
func (s *server) checkMigrated(ctx context.Context) error {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	waiting := "a leader"
	if recorded := s.migrationWait.Load(); recorded != nil {
		waiting = *recorded
	} else if !s.hasOldState(v) {
		return nil
	}
	return errs.E(errs.Unavailable, "migrate the state", "the state is older than release %s, and its migration is waiting for %s", feature.OldestPeer, waiting).
		WithHint("start all control nodes with this release, or return to their previous release and upgrade to %s first; see docs/operate/upgrade.md", feature.OldestPeer)
}

// servedDuringMigration reports whether a method works on old state. The control nodes need to find each other and to
// ask for each other's release. The operator may need to save or recover a replica whose peers are gone.
func servedDuringMigration(method string) bool {
	switch method {
	case v1.ClusterService_Status_FullMethodName, v1.ClusterService_Announce_FullMethodName, v1.JoinService_Certify_FullMethodName,
		v1.ClusterService_SnapshotReplica_FullMethodName, v1.ClusterService_Recover_FullMethodName:
		return true
	}
	return false
}

// awaitMigration returns when this replica may serve requests, or ctx ends.
func (s *server) awaitMigration(ctx context.Context) error {
	for s.checkMigrated(ctx) != nil {
		if err := retry.Sleep(ctx, s.host.TimeScale.Apply(migrationInterval)); err != nil {
			return err
		}
	}
	return nil
}

// migrate does this replica's part of the migration, if there is any. The tables on disk may be behind the log, so the
// state's version is known only once there is a cluster record.
func (s *server) migrate(ctx context.Context) error {
	for {
		v, err := s.host.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		if v.StateVersion() >= s.o.MinStateVersion {
			break
		}
		if s.hasOldState(v) {
			if err := s.raiseOldState(ctx, v); err != nil {
				return err
			}
		}
		if err := retry.Sleep(ctx, s.host.TimeScale.Apply(migrationInterval)); err != nil {
			return err
		}
	}
	if s.migrationWait.Load() != nil {
		s.migrationWait.Store(new("a snapshot, which needs free disk space"))
		if err := s.host.Barn.EnsureSnapshot(ctx); err != nil {
			return err
		}
		s.log.Info("the state has been migrated")
		s.migrationWait.Store(nil)
	}
	<-ctx.Done()
	return nil
}

// raiseOldState raises the version if this replica leads and all control nodes support that. If the leader finds an
// older release running, it hands over, because that release can serve the cluster and this one cannot.
func (s *server) raiseOldState(ctx context.Context, v barn.View) error {
	support, err := cluster.CommonStateVersion(ctx, s.host, v, s.o.MinStateVersion)
	if err != nil {
		return err
	}
	s.migrationWait.Store(new(cmp.Or(strings.Join(support.Outdated, ", "), "a leader")))
	switch {
	case !s.host.Barn.IsLeader():
		return nil
	case len(support.Outdated) == 0:
		return s.host.Barn.RaiseStateVersion(ctx, support.Version)
	}
	for _, m := range s.host.Barn.Members() {
		if n, ok := s.host.Peers.ByRaftID(m.ID); ok && m.Voter && slices.Contains(support.Older, n.Name) {
			return s.host.Barn.TransferLeadership(ctx, m.ID)
		}
	}
	return nil
}
