// Package numeric handles database numbers whose precision is unlimited, or above that of the engine's decimals.
//
// A column that is read as text keeps every digit, and steps order it by a computed key. A column whose type comes from
// its current values can get more digits for later values.
package numeric
