package sqlendpoint

import (
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/sql/syntax"
)

// The states of a session, as ReadyForQuery reports them.
const (
	idle          = 'I'
	inTransaction = 'T'
	failed        = 'E'
)

// committedDepth is the depth of a cursor that has outlived its transaction.
const committedDepth = -1

// transaction holds what a transaction can change. Because nothing is written, that is only the settings.
type transaction struct {
	status              byte
	settings, committed settings
	savepoints          []savepoint
}

type savepoint struct {
	name     string
	settings settings
}

// checkAllowed lets a failed transaction accept only the statements that end the failure.
func (c *session) checkAllowed(statement syntax.Statement) error {
	s, ok := statement.(*syntax.Transaction)
	if c.status != failed || ok && slices.Contains([]string{"commit", "rollback", "rollback to"}, s.Op) {
		return nil
	}
	return abortedError()
}

func abortedError() error {
	return failure(codeFailedTransaction, "", "current transaction is aborted, commands ignored until end of transaction block")
}

func (c *session) commit() {
	for _, p := range c.portals {
		if p.withHold {
			p.depth = committedDepth
		}
	}
	c.committed = settings{session: c.settings.session}
	c.rollback()
}

func (c *session) rollback() {
	c.transaction = transaction{status: idle, settings: c.committed, committed: c.committed}
	c.closePortals(func(p *portal) bool { return p.depth != committedDepth })
}

// abort follows an error. It undoes the settings, and stops the queries, since the last savepoint.
func (c *session) abort() {
	if c.status == idle {
		c.rollback()
		return
	}
	c.status = failed
	c.settings = c.committed
	if n := len(c.savepoints); n > 0 {
		c.settings = c.savepoints[n-1].settings
	}
	for _, p := range c.portals {
		if p.depth == len(c.savepoints) {
			p.isAborted = true
			p.close()
		}
	}
}

func (c *session) controlTransaction(s *syntax.Transaction) error {
	tag := strings.ToUpper(s.Op)
	switch s.Op {
	case "set":
	case "begin", "start transaction":
		if c.status != idle {
			c.warn(codeInTransaction, "there is already a transaction in progress")
		}
		c.status = inTransaction
	case "commit", "rollback":
		if c.status == idle {
			c.warn(codeNoTransaction, "there is no transaction in progress")
		}
		if s.Op == "commit" && c.status != failed {
			c.commit()
		} else {
			c.rollback()
			tag = "ROLLBACK"
		}
	default:
		if err := c.useSavepoint(s); err != nil {
			return err
		}
		tag = strings.TrimSuffix(tag, " TO")
	}
	c.complete("%s", tag)
	return nil
}

func (c *session) useSavepoint(s *syntax.Transaction) error {
	const maxNameLength = 63 // PostgreSQL ignores the rest too.
	if c.status == idle {
		return failure(codeNoTransaction, "", "savepoints can only be used in transaction blocks")
	}
	name := strings.Clone(s.Savepoint[:min(len(s.Savepoint), maxNameLength)])
	if s.Op == "savepoint" {
		if len(c.savepoints) >= maxSavepoints {
			return failure(codeLimit, "release some of them", "the transaction has %d savepoints", maxSavepoints)
		}
		c.savepoints = append(c.savepoints, savepoint{name, c.settings})
		return nil
	}
	for i, found := range slices.Backward(c.savepoints) {
		if found.name != name {
			continue
		}
		if s.Op == "release" {
			c.savepoints = c.savepoints[:i]
			for _, p := range c.portals {
				p.depth = min(p.depth, i)
			}
			return nil
		}
		c.closePortals(func(p *portal) bool { return p.depth > i })
		c.savepoints = c.savepoints[:i+1]
		c.settings = found.settings
		c.status = inTransaction
		return nil
	}
	return failure(codeUnknownSavepoint, "", "savepoint %q does not exist", name)
}
