package postgres

import (
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestAlteredPublication(t *testing.T) {
	isolateEnv(t)
	s := newSchema(t, servers.StartPostgres(t), "altered")
	s.create(t, "id int")
	from := s.positionsAfterSnapshot(t)
	publish := func(kinds string) { s.exec(t, "ALTER PUBLICATION "+s.slot()+" SET (publish = '"+kinds+"')") }
	for _, tt := range []struct {
		published, statement string
		warnings             int
	}{
		{"update, delete, truncate", "INSERT INTO altered.t VALUES (1), (2)", 1},
		{"insert", "DELETE FROM altered.t WHERE id = 1", 1},
		{"insert, update, delete", "TRUNCATE altered.t", 1},
		{"", "VACUUM (FULL, FREEZE) pg_publication", 0},
	} {
		if tt.published != "" {
			publish(tt.published)
		}
		s.exec(t, tt.statement)
		if tt.published != "" {
			publish("insert, update, delete, truncate")
		}
		log := connectortest.Stderr(t, func() {
			stream := s.follow(t, from)
			defer stream.Close()
			stream.ToEnd()
			from = stream.Positions
		})
		if got := strings.Count(log, "was altered"); got != tt.warnings {
			t.Errorf("%s: got %d warnings, want %d: %s", tt.statement, got, tt.warnings, log)
		}
	}
}
