package postgres

import "testing"

func TestSlotSurvivesFailover(t *testing.T) {
	primary := newSchema(t, startNewest(t), "shop")
	s := primary.pipelineEnv(t)
	s.exec(t, "SET search_path = shop; CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE c (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1)")
	s.exec(t, "SELECT pg_create_physical_replication_slot('standby', true)")
	for _, setting := range []string{"primary_slot_name = standby", "hot_standby_feedback = on", "sync_replication_slots = on"} {
		s.exec(t, "ALTER SYSTEM SET "+setting)
	}
	standby := &schema{server: primary.server.Standby(t), name: "shop"}
	standby.connect(t)
	run := func(until func() bool) {
		r := s.start(followTableT, copyToTableC)
		r.Until("the slot is on the standby", until)
		s.exec(t, "UPDATE t SET id = id + 1")
		s.awaitEqual(r, "TABLE t", "TABLE c")
		r.Stop()
	}
	run(func() bool {
		s.exec(t, "SELECT pg_log_standby_snapshot()")
		return standby.rows(t, "SELECT count(*) FROM pg_replication_slots WHERE synced AND NOT temporary") == "1\n"
	})
	s.exec(t, "UPDATE t SET id = id + 10")
	standby.exec(t, "DO $$ BEGIN WHILE (SELECT id FROM shop.t) < 10 LOOP PERFORM pg_sleep(0.01); END LOOP; END $$")
	primary.server.Stop(t)
	standby.exec(t, "SELECT pg_promote()")
	standby.server.Stop(t)
	standby.server.Address = primary.server.Address
	standby.server.Restart(t)
	primary.connect(t)
	s.exec(t, "SET search_path = shop")
	run(func() bool { return true })
}
