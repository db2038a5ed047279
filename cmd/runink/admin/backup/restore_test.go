package backup

import (
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
)

func TestRestoreWarnsOfOlderLeader(t *testing.T) {
	if warning := legacyRestoreWarning(&v1.ClusterStatusResponse{Leader: "n2"}); !strings.Contains(warning, "The leader n2") || !strings.Contains(warning, "Repeat any revocations") {
		t.Errorf("warning for a leader of release 0.1 = %q, want the leader's name and advice to repeat revocations", warning)
	}
	if warning := legacyRestoreWarning(&v1.ClusterStatusResponse{Leader: "n2", StateVersion: 1, NewestStateVersion: 2}); warning != "" {
		t.Errorf("warning for a current leader in a mixed cluster = %q, want none", warning)
	}
}
