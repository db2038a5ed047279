// The TPC-H data generator is a separate module, so that its dependencies do not affect Runink's versions.
module github.com/runink/runink/tools/bench/dbgen

go 1.27.0

require github.com/pingcap/go-tpc v1.0.7
