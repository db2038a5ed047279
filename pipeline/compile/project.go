package compile

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/lang/projectroot"
	"github.com/runink/runink/pipeline/project/projectfile"
)

// A file below a runink.yaml belongs to that project, whichever command compiles it. The project gives it its name, its herd and
// its variables. Otherwise a run of one file would keep its state under another name than a run of the project.

// Member says how a file of a project is compiled.
type Member struct {
	Project *projectfile.File
	Target  *projectfile.Target
	// Scenario, if set, is the index of the only scenario to compile.
	Scenario *int
}

type (
	memberKey struct{}
	targetKey struct{}
)

// WithMember returns a context for compiling a file of a project whose runink.yaml has already been read.
func WithMember(ctx context.Context, m Member) context.Context {
	return context.WithValue(ctx, memberKey{}, &m)
}

// WithTarget returns a context in which the files of projects are compiled for a target. The default is the project's first.
func WithTarget(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, targetKey{}, name)
}

// TargetOf returns the name that was passed to WithTarget, or "".
func TargetOf(ctx context.Context) string {
	name, _ := ctx.Value(targetKey{}).(string)
	return name
}

// ErrWriterFailed is what a TableCatalog returns for a table whose columns are unknown, because its writer does not compile. The
// reader then gets a diagnostic with lang.CodeWriterFailed.
var ErrWriterFailed = errors.New("the pipeline that writes it has errors")

// findMember returns nil if dir is not in a project.
func findMember(ctx context.Context, dir string) (*Member, error) {
	if m, ok := ctx.Value(memberKey{}).(*Member); ok {
		return m, nil
	}
	root := projectroot.Find(dir)
	if root == "" {
		return nil, nil
	}
	diags := &lang.Diagnostics{}
	file := projectfile.Read(root, diags)
	if file == nil {
		first := diags.Sorted()[0]
		first.Pos.File = filepath.Join(root, first.Pos.File)
		return nil, errs.E(errs.Invalid, "read project", "%s", first.Message).At(lang.FormatPos(first.Pos)).WithHint("%s", first.Hint)
	}
	target, err := file.Target(TargetOf(ctx))
	return &Member{Project: file, Target: target}, err
}

func (m *Member) skips(scenario int) bool {
	return m != nil && m.Scenario != nil && *m.Scenario != scenario
}

// namePrefix returns the start of the names of the pipelines in dir. Its separator is not a slash, because names are parts of
// REST paths and of Barn's keys, where the state of a/b would lie within that of a.
func (m *Member) namePrefix(dir string) string {
	if m == nil {
		return ""
	}
	prefix := m.Project.Name + "."
	absolute, _ := filepath.Abs(dir) // The project has been found from this path.
	if rel, err := filepath.Rel(m.Project.Root, absolute); err == nil && rel != "." {
		for part := range strings.SplitSeq(rel, string(filepath.Separator)) {
			prefix += graph.Slug(part) + "."
		}
	}
	return prefix
}

// variables substitutes the variables of a target, and remembers which of them a file uses.
type variables struct{ values, used map[string]string }

func (m *Member) variables() variables {
	if m == nil {
		return variables{}
	}
	return variables{values: m.Target.Vars, used: map[string]string{}}
}

var variableReference = regexp.MustCompile(`\$\{\w+\}`)

// expand leaves every other ${name}, which is a parameter. It does not expand the values, so they may contain parameters.
func (v variables) expand(text string) string {
	if len(v.values) == 0 {
		return text
	}
	return variableReference.ReplaceAllStringFunc(text, func(reference string) string {
		name, _ := graph.ParamAt(reference, 0)
		value, ok := v.values[name]
		if !ok {
			return reference
		}
		v.used[name] = value
		return value
	})
}

// expandFile changes the syntax tree and not the text, so a value cannot end a string or add an argument.
func (v variables) expandFile(f *lang.File) {
	for _, sc := range f.Scenarios {
		for _, b := range sc.Blocks {
			if b.Doc != nil { // An editor's copy of a .sql file is not among the lines.
				b.Doc.Text = v.expand(b.Doc.Text)
			}
		}
	}
	for _, line := range f.Lines {
		for _, a := range line.Annotations {
			for i := range a.Args {
				v.expandValue(&a.Args[i].Value)
			}
		}
	}
}

func (v variables) expandValue(value *lang.Value) {
	value.Text = v.expand(value.Text)
	for i := range value.List {
		v.expandValue(&value.List[i])
	}
}

// addTo adds the used values to the files of a code digest.
func (v variables) addTo(files map[string][]byte) {
	for name, value := range v.used {
		files["${"+name+"}"] = []byte(value)
	}
}

// applyTarget gives the pipeline the herd of its target, and reports the parameters that a variable hides.
func (s *scenario) applyTarget() {
	if s.member == nil {
		return
	}
	target := s.member.Target
	for _, name := range slices.Sorted(maps.Keys(target.Vars)) {
		if p := s.Params.Find(name); p != nil {
			s.Diags.Add(lang.CodeDuplicate, p.Pos, len("@param"), "%s is both a parameter and a variable of %s", name, projectroot.FileName).WithHint("rename one of them")
		}
	}
	if target.Herd == "" {
		return
	}
	for _, a := range slices.Concat(s.file.Feature.Defaults, s.ast.Defaults) {
		if arg := a.Positional(0); a.Name == "herd" && arg != nil && arg.Value.Text != target.Herd {
			s.Diags.AddAt(lang.CodeProject, arg.Value, "the pipeline names herd %s, but target %s runs in herd %s", arg.Value.Text, target.Name, target.Herd).
				WithHint("remove @herd; the target chooses the herd")
		}
	}
	s.herd = target.Herd
}

// reportFailedWriter reports whether the lookup of a table has returned ErrWriterFailed.
func (s *scenario) reportFailedWriter(err error, table string, at plan.Pos, width int) bool {
	if !errors.Is(err, ErrWriterFailed) {
		return false
	}
	s.unavailable = true
	s.Diags.Add(lang.CodeWriterFailed, at, width, "the columns of table %s are unknown, because %v", table, err).WithHint("run `runink check` on the project's directory")
	return true
}

// Outline is what the syntax of a scenario says about its place in a project. It is known even if the scenario has errors.
type Outline struct {
	Name string
	Pos  plan.Pos // of the @name, or else of the header
	// Reads lists the tables of the sources and of on=, but not those of queries.
	Reads, Writes []TableUse
}

// TableUse is the name of a managed table in a file.
type TableUse struct {
	Table string
	Pos   plan.Pos
	Width int
}

// Outlines returns the outline of each scenario of a file. It leaves all errors to the compilation.
func (m Member) Outlines(dir, name string, src []byte) (all []Outline) {
	r := &Result{Dir: dir, Diags: &lang.Diagnostics{}}
	r.File = lang.Parse(name, src, r.Diags)
	m.variables().expandFile(r.File)
	for _, sc := range r.File.Scenarios {
		s := &scenario{Graph: graph.New(r.Diags), dir: dir, file: r.File, ast: sc, member: &m}
		s.parseName()
		o := Outline{Name: s.name, Pos: headerPos(r.File, sc)}
		if s.nameAt != nil {
			o.Pos = s.nameAt.Pos
		}
		for _, a := range slices.Concat(r.File.Feature.Defaults, sc.Defaults) {
			if on := a.Arg("on"); a.Name == "schedule" && on != nil {
				o.Reads = appendTables(o.Reads, on.Value.Elems()...)
			}
		}
		for _, b := range sc.Blocks {
			switch uri := b.Head.Positional(0); {
			case uri == nil || !strings.HasPrefix(uri.Value.Text, plan.TableScheme):
			case b.Head.Name == string(plan.KindSource):
				o.Reads = appendTables(o.Reads, uri.Value)
			case b.Head.Name == string(plan.KindSink):
				o.Writes = appendTables(o.Writes, uri.Value)
			}
		}
		all = append(all, o)
	}
	return all
}

func appendTables(uses []TableUse, values ...lang.Value) []TableUse {
	for _, v := range values {
		if name, err := plan.ParseTableName(strings.TrimPrefix(v.Text, plan.TableScheme)); err == nil {
			uses = append(uses, TableUse{name, v.Pos, v.Width()})
		}
	}
	return uses
}
