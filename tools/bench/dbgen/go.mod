// The generator of TPC-H's data has a module of its own: its versions must not choose Runink's.
module github.com/runink/runink/tools/bench/dbgen

go 1.26.0

require github.com/pingcap/go-tpc v1.0.7
