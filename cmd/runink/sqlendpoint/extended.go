package sqlendpoint

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// prepared is a parsed statement. Its names are resolved again for each execution.
type prepared struct {
	text       string
	statement  syntax.Statement // nil if it is empty
	paramTypes []uint32
	// described holds the columns that the client has been told, and by which it will decode the rows.
	described []worker.Column
}

// extended handles a message of the extended query protocol.
func (c *session) extended(ctx context.Context, message pgproto3.FrontendMessage) error {
	switch m := message.(type) {
	case *pgproto3.Parse:
		return c.parse(m)
	case *pgproto3.Bind:
		return c.bind(m)
	case *pgproto3.Describe:
		if m.ObjectType == 'S' {
			return c.describeStatement(ctx, m.Name)
		}
		return c.describePortal(ctx, m.Name)
	case *pgproto3.Execute:
		p, err := c.openPortal(ctx, m.Portal)
		if err != nil {
			return err
		}
		return c.execute(ctx, p, int(max(int32(m.MaxRows), 0)))
	case *pgproto3.Close:
		if m.ObjectType == 'S' {
			delete(c.prepared, m.Name)
		} else {
			c.closePortal(m.Name)
		}
		c.send(&pgproto3.CloseComplete{})
		return nil
	}
	return failure(codeProtocolViolation, "", "unexpected message %T", message)
}

func (c *session) parse(m *pgproto3.Parse) error {
	if m.Name == "" {
		delete(c.prepared, "")
	}
	statements, err := syntax.ParseStatements(m.Query)
	if err != nil {
		return located(err, m.Query, 0)
	}
	if len(statements) > 1 {
		return failure(codeSyntax, "", "cannot insert multiple commands into a prepared statement")
	}
	p := &prepared{text: m.Query}
	if len(statements) == 1 {
		p.statement = statements[0]
		err = c.checkAllowed(p.statement)
	}
	if err := cmp.Or(err, c.checkNewStatement(m)); err != nil {
		return err
	}
	p.paramTypes = make([]uint32, max(len(m.ParameterOIDs), paramCount(p.statement)))
	copy(p.paramTypes, m.ParameterOIDs)
	for i, oid := range p.paramTypes {
		p.paramTypes[i] = cmp.Or(oid, pgcatalog.UnknownOID)
	}
	c.prepared[m.Name] = p
	c.send(&pgproto3.ParseComplete{})
	return nil
}

func (c *session) checkNewStatement(m *pgproto3.Parse) error {
	if m.Name == "" {
		return nil
	}
	if c.prepared[m.Name] != nil {
		return failure(codeDuplicateStatement, "", "prepared statement %q already exists", m.Name)
	}
	size := len(m.Name) + len(m.Query)
	for name, p := range c.prepared {
		size += len(name) + len(p.text) + 4*len(p.paramTypes)
	}
	if len(c.prepared) >= maxPrepared || size > maxPreparedBytes {
		return failure(codeLimit, "deallocate some of them", "the session has too many prepared statements")
	}
	return nil
}

func paramCount(statement syntax.Statement) int {
	switch s := statement.(type) {
	case *syntax.QueryText:
		return s.Params
	case *syntax.Declare:
		return s.Query.Params
	}
	return 0
}

func (c *session) findPrepared(name string) (*prepared, error) {
	p := c.prepared[name]
	if p == nil {
		return nil, failure(codeUnknownStatement, "", "prepared statement %q does not exist", name)
	}
	return p, nil
}

func (c *session) bind(m *pgproto3.Bind) error {
	statement, err := c.findPrepared(m.PreparedStatement)
	if err != nil {
		return err
	}
	if len(m.Parameters) != len(statement.paramTypes) {
		return failure(codeProtocolViolation, "", "bind message supplies %d parameters, but the statement requires %d", len(m.Parameters), len(statement.paramTypes))
	}
	p := &portal{prepared: statement, formats: slices.Clone(m.ResultFormatCodes)}
	if err := cmp.Or(c.checkAllowed(statement.statement), formats(m.ParameterFormatCodes).check(len(m.Parameters))); err != nil {
		return err
	}
	size := 0
	for i, value := range m.Parameters {
		param, err := paramExpression(statement.paramTypes[i], formats(m.ParameterFormatCodes).isBinary(i), value)
		if err != nil {
			return err
		}
		if size += len(param); size > syntax.MaxBytes {
			return failure(codeLimit, "", "the text of the parameters has more than %d bytes", syntax.MaxBytes)
		}
		p.params = append(p.params, param)
	}
	if m.DestinationPortal == "" {
		c.closePortal("")
	}
	if err := c.addPortal(m.DestinationPortal, p); err != nil {
		return err
	}
	c.send(&pgproto3.BindComplete{})
	return nil
}

func (c *session) describeStatement(ctx context.Context, name string) error {
	statement, err := c.findPrepared(name)
	if err != nil {
		return err
	}
	p := &portal{prepared: statement, onlyDescribes: true}
	for _, oid := range statement.paramTypes {
		param, err := paramExpression(oid, false, nil)
		if err != nil {
			return err
		}
		p.params = append(p.params, param)
	}
	defer p.close()
	if err := c.open(ctx, p); err != nil {
		return err
	}
	c.send(&pgproto3.ParameterDescription{ParameterOIDs: statement.paramTypes})
	if p.rows == nil {
		c.send(&pgproto3.NoData{})
		return nil
	}
	statement.described = p.rows.columns()
	c.sendDescription(statement.described, nil)
	return nil
}

func (c *session) openPortal(ctx context.Context, name string) (*portal, error) {
	p, err := c.findPortal(name)
	if err != nil {
		return nil, err
	}
	return p, c.open(ctx, p)
}

func (c *session) describePortal(ctx context.Context, name string) error {
	p, err := c.openPortal(ctx, name)
	switch {
	case err != nil:
		return err
	case p.rows == nil:
		c.send(&pgproto3.NoData{})
	default:
		c.sendDescription(p.rows.columns(), p.formats)
	}
	return nil
}

func (c *session) sendDescription(columns []worker.Column, f formats) {
	description := &pgproto3.RowDescription{}
	for i, column := range columns {
		field := pgproto3.FieldDescription{Name: []byte(column.Name), DataTypeOID: column.Type, DataTypeSize: column.Size, TypeModifier: column.Modifier}
		if f.isBinary(i) {
			field.Format = pgproto3.BinaryFormat
		}
		description.Fields = append(description.Fields, field)
	}
	c.send(description)
}

// formats holds no code, one code for all values, or a code for each.
type formats []int16

func (f formats) isBinary(i int) bool {
	return len(f) > 0 && f[min(i, len(f)-1)] == pgproto3.BinaryFormat
}

func (f formats) check(values int) error {
	if len(f) > 1 && len(f) != values {
		return failure(codeProtocolViolation, "", "bind message has %d formats for %d values", len(f), values)
	}
	for _, code := range f {
		if code != pgproto3.TextFormat && code != pgproto3.BinaryFormat {
			return failure(codeInvalidValue, "", "unsupported format code %d", code)
		}
	}
	return nil
}
