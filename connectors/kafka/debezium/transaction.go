package debezium

import (
	"cmp"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
)

// Tag is the transaction metadata of a change event, which Debezium adds with provide.transaction.metadata=true.
type Tag struct {
	ID    string // empty if the event has no metadata, as in a snapshot
	Order int64  // counts the transaction's events from 1
	Table string // SCHEMA.TABLE, or DATABASE.TABLE for a database without schemas
}

// TagOf returns the metadata of an event, which must be valid JSON without surrounding white space.
func TagOf(value []byte) Tag {
	envelope, _ := Unwrap(value)
	return tagOf(envelope)
}

func tagOf(envelope []byte) Tag {
	block := member(envelope, "transaction")
	if !isObject(block) {
		return Tag{}
	}
	order, err := json.Number(strings.Trim(string(member(block, "total_order")), `"`)).Int64()
	if err != nil {
		return Tag{}
	}
	source := member(envelope, "source")
	table := cmp.Or(unquote(member(source, "schema")), unquote(member(source, "db"))) + "." + unquote(member(source, "table"))
	return Tag{transactionID(unquote(member(block, "id"))), order, table}
}

// transactionID removes the log position from PostgreSQL's XID:LSN, because it differs for each event of a transaction.
func transactionID(id string) string {
	xid, lsn, _ := strings.Cut(id, ":")
	_, xidErr := strconv.ParseUint(xid, 10, 64)
	if _, err := strconv.ParseUint(lsn, 10, 64); err == nil && xidErr == nil {
		return xid
	}
	return id
}

// TableName returns the last two parts of the name of a topic or data collection, for comparison with Tag.Table.
func TableName(name string) string {
	parts := strings.Split(name, ".")
	return strings.Join(parts[max(len(parts)-2, 0):], ".")
}

// End is the message with which the transaction topic ends a transaction.
type End struct {
	ID     string
	Events map[string]int64 // by Tag.Table
}

// ParseEnd parses a message of the transaction topic. It returns the zero value for the start of a transaction.
func ParseEnd(value []byte) (End, error) {
	var m struct {
		Status, ID  string
		Collections []struct {
			Name   string      `json:"data_collection"`
			Events json.Number `json:"event_count"`
		} `json:"data_collections"`
	}
	if json.Valid(value) {
		value, _ = Unwrap(value)
	}
	if err := json.Unmarshal(value, &m); err != nil || m.Status == "BEGIN" {
		return End{}, err
	}
	if m.Status != "END" {
		return End{}, errors.New("its status is neither BEGIN nor END")
	}
	end := End{transactionID(m.ID), map[string]int64{}}
	for _, c := range m.Collections {
		n, err := c.Events.Int64()
		if err != nil {
			return End{}, err
		}
		end.Events[TableName(c.Name)] += n
	}
	return end, nil
}
