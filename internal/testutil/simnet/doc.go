// Package simnet is a network of hosts in virtual time: connections behave as TCP's do on Linux,
// with latency, loss, cuts, grey faults, hosts that lose power and processes that end. Used in a bubble
// of testing/synctest, hours of it pass in seconds, the same on every machine.
package simnet
