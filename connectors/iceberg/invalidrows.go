package iceberg

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// An upsert needs only the last change of each key. A value that the table cannot hold in any other row does not fail the
// publication, so that a row's correction can be published together with the row.

// inputKey returns the key's columns with the types of the input, which hold every key.
func (u *upsert) inputKey() ([]field, error) {
	const nanosecondVersion = 3
	all, err := u.in.fields(nanosecondVersion)
	return slices.DeleteFunc(all, func(f field) bool { return indexOfName(u.keys.fields, f.Name) < 0 }), err
}

// skipSupersededKeys handles the rows whose key the table cannot hold, and which the key index therefore lacks.
func (u *upsert) skipSupersededKeys(rows connector.Positions) error {
	fields, err := u.inputKey()
	if err != nil {
		return err
	}
	last := map[string]int64{}
	return u.in.scan(fields, only(rows, 0), func(position int64, row parquet.Row) error {
		key := string(appendKey(nil, row))
		previous, found := last[key]
		last[key] = position
		if !found {
			return nil
		}
		return u.added.skip.Add(previous)
	})
}

// failIfNeeded is the selection.onInvalid for the rows to write.
func (u *upsert) failIfNeeded(position int64, err error) error {
	if u.added.skip.Has(position) {
		return nil
	}
	cause, ok := errors.AsType[*connector.Error](err)
	if !ok || !u.hasOperations {
		return err
	}
	failure := *cause
	failure.Err = err
	if os.Getenv(connector.EgressEnv) == "" { // Viewers can read the errors of a cluster.
		key, keyErr := u.describeKey(position)
		if keyErr != nil {
			return errors.Join(err, keyErr)
		}
		failure.Err = fmt.Errorf("%w; the row has %s", err, key)
	}
	return connector.Correctable(&failure)
}

func (u *upsert) describeKey(position int64) (string, error) {
	fields, err := u.inputKey()
	if err != nil {
		return "", err
	}
	var values []string
	err = u.in.scan(fields, selection{from: position, to: position + 1}, func(_ int64, row parquet.Row) error {
		for i, f := range fields {
			value := "null"
			if text := f.Type.toText(row[i]); text != nil {
				value = fmt.Sprintf("%.100q", *text)
			}
			values = append(values, f.Name+"="+value)
		}
		return nil
	})
	return strings.Join(values, ", "), err
}
