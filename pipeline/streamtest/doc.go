// Package streamtest has the tests of pipelines that never end, as local runs. Those on a cluster are in tools/e2e/processes.
package streamtest
