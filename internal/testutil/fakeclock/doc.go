// Package fakeclock gives a program under test its own clock. While the program runs, the clock can
// jump, swing back and forth, run fast or slow, or stop as during a host suspension. The machine's
// real clocks are not changed. Only tests import this package.
//
// It works for Go programs on Linux/amd64. They read the time, both for time.Now and for runtime
// timers, through a function in the vDSO, a library that the kernel maps into each process (see
// vdso(7)). The package starts the program under ptrace(2), which stops it between execve and its
// first instruction. It then replaces the process's copy of that function with one that makes the
// system call and adds an offset from a small table, and detaches. The table can be updated through
// /proc/PID/mem at any time. The next clock reading sees the change, and the program is never
// blocked or slowed down.
//
// Only readings of CLOCK_REALTIME (the wall clock) and CLOCK_MONOTONIC are shifted. CLOCK_BOOTTIME,
// which Go programs read with a system call, stays real: it never jumps, and keeps running during a
// suspension. The kernel measures timeouts with its own clock, which is harmless because Go uses
// only relative timeouts. File timestamps also stay real.
package fakeclock
