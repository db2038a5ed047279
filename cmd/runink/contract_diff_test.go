package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/clibase"
)

func TestContractDiffOfFiles(t *testing.T) {
	t.Setenv(clientconfig.EnvConfig, filepath.Join(t.TempDir(), "none.json"))
	dir := t.TempDir()
	const head = "apiVersion: v3.1.0\nkind: DataContract\nschema:\n  - name: orders\n    properties:\n      - {name: id, logicalType: integer, required: true"
	for name, text := range map[string]string{
		"old.yaml": head + "}\n", "worded.yaml": head + ", description: The key}\n", "wider.yaml": head + "}\n      - {name: note, logicalType: string}\n",
		"broken.yaml": head, "OLD.YAML": head + "}\n",
		"NEW.GO": "package contracts\n\ntype Order struct {\n\tID int64 `json:\"id\"`\n}\n",
		"old.go": "package contracts\n\ntype Order struct {\n\tID int64 `json:\"id\"`\n}\n",
		"new.go": "package contracts\n\ntype Order struct {\n\tID string `json:\"id\"`\n}\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, x := range []struct {
		old, new, want string
		status         int
	}{
		{"old.yaml", "worded.yaml#orders", "wording\n", clibase.ExitOK},
		{"old.yaml", "wider.yaml", "compatible\n  compatible  column note is added\n", clibase.ExitOK},
		{"wider.yaml", "old.yaml", "breaking\n  breaking  column note is removed\n", exitFailed},
		{"old.yaml", "old.go", "same\n", clibase.ExitOK},
		{"OLD.YAML", "NEW.GO#Order", "same\n", clibase.ExitOK},
		{"old.go#Order", "new.go", "column id changes its type from int64 to string", exitFailed},
		{"old.yaml", "broken.yaml", "broken.yaml", clibase.ExitUsage},
		{"old.yaml", "old.yaml#refunds", `no schema "refunds"`, clibase.ExitNotFound},
		{"old.yaml", "orders.csv", "is not a FILE.yaml", clibase.ExitUsage},
	} {
		out, stderr, status := runink(t, "", "contract", "diff", filepath.Join(dir, x.old), filepath.Join(dir, x.new))
		if status != x.status || !strings.Contains(out+stderr, x.want) {
			t.Errorf("diff %s %s: status %d, want %d and output containing %q\n%s%s", x.old, x.new, status, x.status, x.want, out, stderr)
		}
	}
}
