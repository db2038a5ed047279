package sqldb

// MaxEstimate limits the size in bytes that a source reports from a query plan. A planner may expect more rows from a
// join than 64 bits can count.
const MaxEstimate = 1 << 40
