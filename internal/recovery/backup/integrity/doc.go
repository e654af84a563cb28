// Package integrity checks that the tables and the pages of a copy are intact, and computes the checksums of its
// tables. A backup stores these checksums, and its test compares them.
package integrity
