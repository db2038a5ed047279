package smb

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestStaleFiles(t *testing.T) {
	f := newShareDir(t, servers.StartSMB(t), "stale")
	for _, step := range []struct{ what, id, owner, values, overwritten, want string }{
		{"the first run", "1", "ours", "DE FR IT nl", "", "DE FR IT nl"},
		{"another owner", "2", "theirs", "US", "", "DE FR IT nl US"},
		{"no owner", "3", "", "ES", "", "DE ES FR IT nl US"},
		{"fewer values, and one in another case", "4", "ours", "DE NL", "IT", "DE ES IT NL US"},
		{"a late retry", "1", "ours", "DE FR IT nl", "", "DE ES IT NL US"},
		{"no rows", "5", "ours", "", "", "ES IT US"},
	} {
		if step.overwritten != "" {
			f.put(t, map[string]string{step.overwritten + ".csv": "changed"})
		}
		e := f.endpoint("{k}.csv", true)
		e.FileOwner = step.owner
		var entries [][2]string
		for value := range strings.FieldsSeq(step.values) {
			entries = append(entries, [2]string{strings.NewReplacer("smb://", "", "{k}", value).Replace(e.URI), step.id})
		}
		if err := f.Publish(t.Context(), e, connector.Publication{ID: step.id, Parts: []connector.Part{connectortest.Archive(t, entries...)}}); err != nil {
			t.Fatalf("%s: %v", step.what, err)
		}
		got := strings.Fields(strings.ReplaceAll(strings.ToUpper(strings.Join(slices.Collect(maps.Keys(f.files(t))), " ")), ".CSV", ""))
		if slices.Sort(got); !strings.EqualFold(strings.Join(got, " "), step.want) {
			t.Fatalf("%s: there are files of %q, want %q", step.what, got, step.want)
		}
	}
}
