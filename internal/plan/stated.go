package plan

// StatedRule is a quality rule about a dataset, in the terms of @quality. Quality is its compiled form.
type StatedRule struct {
	Name, Metric string
	Columns      []string
	Keys         []Rule // those of the metric beside column=, such as validValues
	Operator     string
	Limits       []float64
	Unit         string
	Blocks       bool
	// Block is the source or step whose rows the rule judges.
	Block string
	// Upstream is true if the dataset has other rows or values than that block, so that the rule may not hold for it.
	Upstream bool
}
