// Package contracts holds the rows of the sleeping steps.
package contracts

// Row is an input row.
type Row struct {
	ID int64 `json:"id"`
}

// Scored says where a row was processed, and how many models that process had loaded.
type Scored struct {
	ID    int64  `json:"id"`
	GPU   string `json:"gpu"`
	Loads int64  `json:"loads"`
}
