package project

import (
	"context"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/lang/projectroot"
	"github.com/runink/runink/pipeline/project/projectfile"
)

// Upstream returns a catalog for compiling one file in dir. If dir is in a project, a table has the columns that its writer there
// gives it. All other tables come from existing. The project is read only when a table is needed.
func Upstream(dir string, existing compile.TableCatalog) compile.TableCatalog {
	root := projectroot.Find(dir)
	if root == "" {
		return existing
	}
	return &upstreamTables{TableCatalog: existing, root: root}
}

type upstreamTables struct {
	compile.TableCatalog
	root     string
	compiler *compiler
}

// Find implements compile.TableCatalog.
func (u *upstreamTables) Find(ctx context.Context, herd, name string, version int) (table.Info, error) {
	if err := u.load(ctx); err != nil {
		return table.Info{}, err
	}
	writer := u.compiler.writers[name]
	if writer == nil || version != 0 && u.compiler.exists[name] {
		return u.TableCatalog.Find(ctx, herd, name, version)
	}
	if u.compiler.compile(writer); u.compiler.err != nil {
		return table.Info{}, u.compiler.err
	}
	return u.compiler.writtenTable(name)
}

func (u *upstreamTables) load(ctx context.Context) error {
	if u.compiler != nil {
		return nil
	}
	file := projectfile.Read(u.root, &lang.Diagnostics{})
	if file == nil { // The compiler has just read it too, and reports its errors.
		return compile.ErrWriterFailed
	}
	p, err := Load(file, compile.TargetOf(ctx))
	if err == nil {
		u.compiler = p.newCompiler(ctx, Options{Existing: u.TableCatalog})
	}
	return err
}
