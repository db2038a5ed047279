package plan

// About is what a dataset means to people, as its contract or the catalog says it. No run depends on it.
type About struct {
	Owner string `json:"owner,omitempty"`
	// Deprecated says why the dataset should not be used any more. It is empty if the dataset is in use.
	Deprecated string `json:"deprecated,omitempty"`
	Meaning
	Columns map[string]Meaning `json:"columns,omitempty"` // by name
}

// Meaning describes a dataset or a column.
type Meaning struct {
	Description string   `json:"description,omitempty"`
	Tags        []string `json:"tags,omitempty"`
	Terms       []string `json:"terms,omitempty"` // of the herd's glossary
}
