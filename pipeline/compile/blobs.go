package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format/blob"
	"github.com/runink/runink/pipeline/lang"
)

// checkBlobSource reports a source with format=blob that has no files, such as a database.
func (s *scenario) checkBlobSource(b *graph.Block) {
	if scheme, _, _ := strings.Cut(b.URI, "://"); !slices.Contains([]string{"file", "s3", "smb"}, scheme) {
		s.Diags.AddAt(lang.CodeURI, b, "format blob needs files, and %s has none", b.URI).WithHint("use a file://, s3:// or smb:// URI")
	}
}

// blobSchema returns the columns of a source with format=blob and no contract. They do not depend on its files.
func (s *scenario) blobSchema(b *graph.Block) *graph.Schema {
	if b.FileOptions().Partitions {
		s.Diags.AddAt(lang.CodeContract, b, "source %q needs a @contract for the columns of hive_partitioning=true", b.Name).
			WithHint("add one, or take the values from the column path")
		return nil
	}
	sc := &graph.Schema{}
	sc.Name, sc.Contract, sc.Fields = b.Name, true, blob.Fields()
	return s.registerSchema(sc)
}
