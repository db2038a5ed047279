// Package sqlendpoint contains only tests (build tag cluster). They run `runink sql --listen` under `runink dev`, and compare
// it with a PostgreSQL server that holds the same tables.
package sqlendpoint
