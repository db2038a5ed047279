// Package catalog tracks the datasets of each herd: their columns, their schema versions, and metadata such as
// owners, descriptions and tags.
//
// It owns these keys in Barn:
//
//	/catalog/dataset/<dataset>                      the entry, including the current version
//	/catalog/version/<dataset>/<number>             an earlier version
//	/catalog/check/<dataset>/<newest first>/<job>   results of quality checks run by another tool
//	/catalog/pipeline/<herd>/<pipeline>             the datasets of a pipeline's last run
//	/catalog/term/<herd>/<name>                     a glossary term
//	/catalog/learned                                the log index up to which lineage has been ingested
//	/catalog/marked/<herd>                          a run has added marks that have yet to reach the copies
//
// The Raft entry that commits a run does not update the catalog. Instead, the leader ingests the lineage records
// afterwards, in batches, so runs recorded by an earlier release are picked up in the same way as new runs. A read
// first ingests pending records, so it includes a run that has just finished.
//
// The package never reads the data itself. It gives a dataset's PII marks to the runs that read it (see runs.Catalog).
package catalog
