package iceberg

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestWrongFileSize(t *testing.T) {
	f := newTable(t)
	f.write(items + "; 1 a")
	file := must(f.splits())[0].Name
	f.check(os.WriteFile(file, encode(items+" unused:int; 1 a 0").content.Bytes(), 0o600))
	f.want("1 a")
	for _, content := range [][]byte{encode(items + " unused:int; 1 a 0; 2 b 0").content.Bytes(), []byte("PAR1")} {
		f.check(os.WriteFile(file, content, 0o600))
		f.refused(new(tables).Read(t.Context(), f.endpoint(), must(f.splits())[0], new(bytes.Buffer)), "metadata says")
	}
}

func TestUnsignedSnapshotID(t *testing.T) {
	f := newTable(t)
	f.write(items + "; 1 a; 2 a")
	f.writer("mode=upsert", "key=id").write(items + "; 1 b")
	last := f.load()
	f.check(os.WriteFile(last.file, bytes.ReplaceAll(last.text, fmt.Append(nil, `id":`, last.current().ID), []byte(`id":9876543210123456789`)), 0o600))
	f.want("1 b; 2 a")
	f.refused(f.publish(f.publication(items)), "63 bits")
}

func TestRelativePaths(t *testing.T) {
	for _, location := range []string{"t", "./t/", "gs://elsewhere/t"} {
		f := newTable(t)
		f.write(items + "; 1 a")
		f.edit(func(t *table, m object) {
			t.current().ManifestList = "t/metadata/" + filepath.Base(t.current().ManifestList)
			m["location"], m["snapshots"] = location, t.Snapshots
		})
		f.want("1 a")
	}
}
