package compile

import (
	"strings"

	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
)

// tableAlias is an element of tables=, by which a shared query reads the streams and tables of the pipeline that uses it.
type tableAlias struct {
	name, target string
	at           lang.Value
	isUsed       bool
}

func (x *expansion) parseAliases() (ok bool) {
	arg := x.written.Head.Arg("tables")
	if arg == nil {
		return true
	}
	ok = true
	for _, v := range arg.Value.Elems() {
		name, target, _ := strings.Cut(v.Text, "=")
		alias := &tableAlias{name: strings.TrimSpace(name), target: strings.TrimSpace(target), at: v}
		switch {
		case alias.name == "" || alias.target == "":
			x.s.badValue(v, "%q is not NAME=TABLE", v.Text).WithHint(`write tables=["input=orders"] if the query's table input is the stream or table orders`)
			ok = false
		case x.aliasNamed(alias.name) != nil:
			x.s.badValue(v, "table %s is named twice", alias.name).WithHint("remove one of them")
			ok = false
		default:
			x.aliases = append(x.aliases, alias)
		}
	}
	return ok
}

func (x *expansion) aliasNamed(name string) *tableAlias {
	for _, alias := range x.aliases {
		if strings.EqualFold(alias.name, name) {
			return alias
		}
	}
	return nil
}

func (x *expansion) aliasedTable(alias *tableAlias, at int) (*logical.Table, error) {
	alias.isUsed = true
	t, err := x.tableNamed(alias.target, at)
	if t != nil || err != nil {
		return t, err
	}
	x.s.Diags.AddAt(lang.CodeStream, alias.at, "unknown stream or table %q", alias.target).
		WithHint("%s", lang.SuggestName(alias.target, "name a stream above the step, or a table", x.TableNames))
	return nil, errReported
}

// checkAliasesUsed reports a misspelt name, because the query would read a table of the right name instead.
func (x *expansion) checkAliasesUsed() (ok bool) {
	ok = true
	for _, alias := range x.aliases {
		if !alias.isUsed {
			x.s.badValue(alias.at, "the query has no table %s", alias.name).WithHint("write the name that the query uses before the =")
			ok = false
		}
	}
	return ok
}
