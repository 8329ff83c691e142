// Package faultfs provides a file system that simulates failing disks and power loss. Only tests
// import it.
//
// It is a real file system mounted with FUSE, because faults must be injected below memory maps and
// system calls: Go code cannot intercept the I/O of a library that opens its own files. The data is
// kept in memory. The server is a second process, started from the test binary, because a thread
// that faults on a mapped page must not wait for a server that shares its Go scheduler.
//
// # Operations and faults
//
// Every modifying operation (write, truncate, fallocate, fsync, create, mkdir, rename, unlink,
// rmdir, and fsync of a directory) has a number, counted from 1 in each file system. A Fault makes
// one operation fail or hang, or all operations from a given number on. A failed fsync drops the
// data that it should have made durable, as on Linux: the file still reads as written and the next
// fsync succeeds, but the data never reaches the disk. After the kernel has evicted the pages,
// reads return the old data.
//
// # What survives a power loss
//
// The file system keeps a journal of all operations. From it, Crash builds a state in which the
// disk could be found after a power loss at any point. The model is the strict reading of POSIX:
//
//   - A file's data and length are durable once a later fsync (or fdatasync) of that file has
//     returned.
//   - A directory entry is durable once its directory has been synced. Syncing a new file or
//     directory does not make its own entry durable.
//   - A rename is atomic: no crash shows both names or neither. It is durable once the destination
//     directory has been synced.
//   - When a change to a directory entry becomes durable, so do all earlier changes to the same
//     entries.
//
// Any subset of the remaining changes may survive. With seed 0 none does. Any other seed keeps a
// random selection of directory entries, file lengths, and sectors of 512 or 4096 bytes, regardless
// of the order in which they were written. Each sector holds its complete contents from some point
// since the last sync, never a mixture.
package faultfs
