// Package allocs checks the benchmarks of hot paths against recorded limits on allocations per
// operation, so that regressions are noticed. Each package keeps its limits in a TestAllocations
// next to its benchmarks. docs/contributing/testing.md explains how to read and change them.
//
// The package checks allocations and not time, because allocation counts hardly depend on the
// machine or its load. To remove the remaining noise, benchmarks run a fixed number of operations
// in a separate process, with GOMAXPROCS=1, and with the garbage collector off because it would
// empty sync.Pools. The few allocations of background goroutines vanish in the integer division.
package allocs
