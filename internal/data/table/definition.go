package table

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// Definition makes a name stand for a query (a view), or for data in another system (an external table). Such a table has no
// files. The compiler puts the definition in the place of the name.
type Definition struct {
	// Query is in the newest language, and reads only the tables in Reads. Postgres is true if it has that dialect.
	Query    string   `json:"query,omitempty"`
	Postgres bool     `json:"postgres,omitempty"`
	Reads    []string `json:"reads,omitempty"`

	// URI and Options are the arguments of read. Dataset is the name that the catalog has for them.
	URI     string            `json:"uri,omitempty"`
	Options map[string]string `json:"options,omitempty"`
	Dataset string            `json:"dataset,omitempty"`
	// Inspection is set for an external table.
	Inspection *Inspection `json:"inspection,omitempty"`
}

// Inspection is what the compiler has learnt about an external table when it was defined. Its readers are compiled from it.
type Inspection struct {
	Facts  connector.Facts     `json:"facts"`
	Source plan.InferredSource `json:"source"`
	Rows   float64             `json:"rows,omitempty"` // an estimate, or 0
	// Origins is connector.Usage.Origins.
	Origins []connector.Origin `json:"origins,omitempty"`
}

// The results of Definition.Kind.
const (
	KindStored   = "table"
	KindView     = "view"
	KindExternal = "external table"
)

// Kind accepts nil, which is the definition of a table with files.
func (d *Definition) Kind() string {
	switch {
	case d == nil:
		return KindStored
	case d.URI != "":
		return KindExternal
	}
	return KindView
}

// Digest identifies what the definition means.
func (d *Definition) Digest() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %t %q %q", d.Query, d.Postgres, d.URI, d.Options))
	return hex.EncodeToString(sum[:16])
}

// Check returns an Invalid error unless d is either a view or an external table.
func (d *Definition) Check() error {
	switch {
	case (d.Query == "") == (d.URI == ""):
		return errs.E(errs.Invalid, "", "a definition needs either a query or a URI").WithHint("use --view or --uri")
	case d.URI != "" && plan.Scheme(d.URI) == "": // A path would name a file of each reader's machine.
		return errs.E(errs.Invalid, "", "%.200q is not the URI of another system", d.URI).WithHint("load a file into a table with `runink sql --out table://NAME`")
	}
	for _, name := range d.Reads {
		if canonical, err := plan.ParseTableName(name); err != nil || canonical != name {
			return errs.E(errs.Invalid, "", "%.130q is not the canonical name of a table", name).WithHint(plan.TableNameHint)
		}
	}
	return nil
}

// CheckStored returns an Invalid error unless d is nil. op is what needs the table's files.
func (d *Definition) CheckStored(op, name string) error {
	if d == nil {
		return nil
	}
	return errs.E(errs.Invalid, op, "%s %s stores no rows", d.Kind(), name).
		WithHint("read it by name; to make it an ordinary table, first remove it with `runink table drop %s`", name)
}

// HasRows returns the error for a definition whose name a table with files has.
func HasRows(name string) error {
	return errs.E(errs.Conflict, "define "+name, "table %s exists, and its rows would be lost", name).WithHint("choose another name, or first run `runink table drop %s`", name)
}
