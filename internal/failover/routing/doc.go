// Package routing tells the port for applications where the source is, and proves that kingbus has the commits
// whose responses pass. In an Emergency, it leads applications to the source without a majority.
package routing
