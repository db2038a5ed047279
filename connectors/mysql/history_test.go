package mysql

import (
	"fmt"
	"net"
	"testing"

	"github.com/runink/runink/tools/wait"
)

func errUnlessEqual(got, want string) error {
	if got != want {
		return fmt.Errorf("got %s, want %s", got, want)
	}
	return nil
}

func (s *testDB) resetLog(t *testing.T) {
	t.Helper()
	// MariaDB refuses while it still counts a closed connection as a replica.
	wait.For(t.Context(), t, "the reset of the log", func() error {
		return s.admin.exec(t.Context(), s.either("RESET MASTER", "RESET BINARY LOGS AND GTIDS"))
	})
}

func (s *testDB) purgeLog(t *testing.T) {
	t.Helper()
	s.exec(t, "FLUSH BINARY LOGS")
	current := s.strings(t, s.either("SHOW MASTER STATUS", "SHOW BINARY LOG STATUS"))[0]
	wait.For(t.Context(), t, "the purge", func() error {
		s.exec(t, "FLUSH LOCAL ENGINE LOGS", "PURGE BINARY LOGS TO '"+current+"'")
		return errUnlessEqual(s.strings(t, "SHOW BINARY LOGS")[0], current)
	})
}

func testLostLog(t *testing.T, s *testDB) {
	s = s.fresh(t, createT)
	s.resetLog(t)
	f := s.follow(t, followT)
	f.catchUp()
	s.exec(t, fillT, "UPDATE t SET v = 8")
	f.verify()
	f.stream.Close()

	s.purgeLog(t) // only what has been read
	f.reconnect()
	f.verify()
	f.stream.Close()

	s.exec(t, "UPDATE t SET v = 9")
	s.purgeLog(t)
	f.reconnect()
	f.wantStop("purged")

	s.resetLog(t)
	s.exec(t, "DELETE FROM t WHERE id = 1", "UPDATE t SET v = 1", "UPDATE t SET v = 2")
	f.reconnect()
	f.wantStop("different transactions")
}

func (s *testDB) startReplica(t *testing.T) *testDB {
	t.Helper()
	replica := startLoggingServer(t, 2)
	host, port, err := net.SplitHostPort(s.server.Address)
	if err != nil {
		t.Fatal(err)
	}
	replica.exec(t, fmt.Sprintf("CHANGE %s, %s_HOST = '%s', %[2]s_PORT = %[4]s, %[2]s_USER = '%[5]s', %[2]s_PASSWORD = '%[6]s', %[2]s_SSL = 1",
		replica.either("MASTER TO MASTER_USE_GTID = slave_pos", "REPLICATION SOURCE TO SOURCE_AUTO_POSITION = 1"), replica.either("MASTER", "SOURCE"),
		host, port, s.server.User, s.server.Password), "START REPLICA")
	return replica
}

func testFailover(t *testing.T, primary *testDB) {
	primary = primary.fresh(t)
	primary.resetLog(t)
	replica := primary.startReplica(t)
	primary.exec(t, createT, fillT)
	upToDate, ahead := primary.follow(t, followT), primary.follow(t, followT)
	upToDate.verify()
	primary.exec(t, "UPDATE t SET v = 7")
	upToDate.verify()
	primary.exec(t, "DELETE FROM t WHERE id = 1")
	wait.For(t.Context(), t, "the replica", func() error { return errUnlessEqual(replica.gtids(t), primary.gtids(t)) })
	replica.exec(t, "STOP REPLICA")
	primary.exec(t, "DELETE FROM t WHERE id = 2")
	ahead.verify()
	primary.server.Stop(t)
	if e := ahead.stream.Failure(); e.Permanent {
		t.Errorf("a crash of the server is not retried: %v", e)
	}
	for _, f := range []*follower{upToDate, ahead} {
		f.db, f.endpoint = replica, replica.endpoint()
		f.reconnect()
	}
	ahead.wantStop("lagging replica")
	replica.exec(t, "UPDATE t SET v = 8", "UPDATE t SET v = 9")
	upToDate.verify()
	upToDate.wantSnapshots(1)
	ahead.reconnect() // MariaDB's sequence numbers have now passed the position
	ahead.wantStop(replica.either("different history", "lagging replica"))
}
