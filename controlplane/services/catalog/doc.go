// Package catalog knows the datasets of each herd: their columns, their schema versions, and what people say about them.
//
// It owns, in Barn,
//
//	/catalog/dataset/<dataset>            entry, with the current version
//	/catalog/version/<dataset>/<number>   an earlier version
//	/catalog/check/<dataset>/<newest first>/<job>   results of rules that another tool checked
//	/catalog/pipeline/<herd>/<pipeline>   the datasets of a pipeline's last run
//	/catalog/term/<herd>/<name>           a term of a glossary
//	/catalog/learned                      the log index up to which lineage has been read
//
// The entry that commits a run does not touch the catalog. The leader reads the lineage records afterwards, in batches, so
// runs that an earlier release recorded appear like new ones. A read first catches up, so it sees the run that just ended.
//
// It never looks at data, and never refuses a run.
package catalog
