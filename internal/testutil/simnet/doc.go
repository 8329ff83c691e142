// Package simnet simulates a network of hosts in virtual time. Its connections behave like TCP on
// Linux under latency, packet loss, partitions, partial link failures ("grey" faults), power loss
// and process exits. Inside a testing/synctest bubble, hours of network activity take seconds, and
// timing does not depend on the machine.
package simnet
