package postgres

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pglogrepl"
)

// position is the point at which change data capture resumes, and what the catalog looked like when it was last
// checked. It is stored as the LSN, a space, and JSON.
type position struct {
	lsn pglogrepl.LSN // always between two transactions
	// releasedShape takes the place of the JSON in positions of release 0.3; see cdcTable.hadShape.
	releasedShape string

	Slot slot `json:"slot"`
	// LastCommit is used on resume to verify that the server's WAL history has not changed.
	LastCommit commit `json:"commit"`
	// Publication is the transaction that last altered the publication. It reveals an option change that was later
	// reverted, but it also changes after harmless statements such as OWNER TO.
	Publication uint32 `json:"publication"`
	// Horizon is a transaction ID. All transactions with a lower ID had finished when the catalog was checked.
	Horizon uint32                 `json:"horizon"`
	Initial bool                   `json:"initial,omitempty"` // the first snapshot is incomplete
	Tables  map[string]*tableState `json:"tables"`            // by source block
}

// commit identifies the last transaction that changed a published table. If Micros is 0, the transaction is unknown,
// and LSN is a WAL position after which no such table has changed.
type commit struct {
	LSN    pglogrepl.LSN `json:"lsn"`
	Micros int64         `json:"micros"`
}

type tableState struct {
	OID      uint32 `json:"oid"`
	Stored   bool   `json:"stored,omitempty"` // the rows go through the engine's row store
	Encoding string `json:"encoding"`         // see rowEncoder.digest
	// LastColumn is the highest column number when the stream started.
	LastColumn int16                  `json:"last_column"`
	Columns    map[string]columnState `json:"columns"` // those that are sent or are part of a key
	Leaves     map[uint32]*leafState  `json:"leaves"`
}

type columnState struct {
	Number  int16  `json:"n"`
	Type    uint32 `json:"type"`
	Version uint32 `json:"xmin"`
	KeyOnly bool   `json:"key_only,omitempty"`
	// Since is a WAL position before which the table may have lacked the column.
	Since pglogrepl.LSN `json:"since,omitempty"`
	// Definition is a digest of a generated column's expression, or of what a sink is told about an added column.
	Definition string `json:"definition,omitempty"`
	// Parts is a digest of the fields of the composite types in the column, and of the oldest Labels labels of its
	// enum types. Labels that are added later do not change any value.
	Parts  string `json:"parts,omitempty"`
	Labels int    `json:"labels,omitempty"`
}

// leafVersion holds what the catalog says about the storage of a leaf.
type leafVersion struct {
	File       uint32 `json:"file"`
	Attachment string `json:"attachment,omitempty"` // changes if a partition is detached and attached again
	KeyID      uint32 `json:"key,omitempty"`        // the key's constraint or index
}

type leafState struct {
	leafVersion
	// Membership changes when the table is removed from the publication and added again. It is 0 until it is added.
	Membership uint32 `json:"membership"`
	// Pending is true until a snapshot has read the whole leaf. The pipeline then has exactly the rows whose keys are
	// not greater than LastKey, or no rows if LastKey is nil.
	Pending bool     `json:"pending,omitempty"`
	LastKey []string `json:"last_key,omitempty"`
}

// started reports whether the pipeline may have rows of the leaf.
func (l *leafState) started() bool { return !l.Pending || l.LastKey != nil }

func (p *position) encode() (string, error) {
	text, err := json.Marshal(p)
	return p.lsn.String() + " " + string(text), err
}

func parsePosition(text string) (p position, err error) {
	lsn, rest, _ := strings.Cut(text, " ")
	p.lsn, err = pglogrepl.ParseLSN(lsn)
	if strings.HasPrefix(rest, "{") {
		err = errors.Join(err, json.Unmarshal([]byte(rest), &p))
	} else {
		p.releasedShape, _, _ = strings.Cut(rest, " ")
		p.LastCommit.LSN = p.lsn
	}
	if err != nil {
		return p, fmt.Errorf("invalid position at %q: %w", lsn, err)
	}
	return p, nil
}
