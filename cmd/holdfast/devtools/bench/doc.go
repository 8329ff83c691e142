// Package bench generates load on a cluster and measures throughput, latency and CPU time. It can
// send the same load to Holdfast, Consul, etcd and rqlite, each through its own HTTP API, so that
// the results can be compared.
//
// A run (run.go) first checks that every server is the expected product. It then writes every key
// once, so that reads find a value and writes overwrite one. Finally it starts the load, and begins
// to measure after the warm-up.
//
// The load is a closed or an open loop. In a closed loop, each connection sends its next request
// when it has received the previous response. This shows the maximum throughput, but a slow server
// receives fewer requests. In an open loop, requests are due at fixed times regardless of earlier
// requests, and latency is measured from the due time. A server stall therefore counts against all
// requests that were due during the stall, not only against those in flight.
//
// The seed determines the requests of each connection and their order (requests.go).
//
// The load generator often shares a machine with the servers, so it must use little CPU. It builds
// each request in a reused buffer, writes it to the connection, and parses the response in place
// (conn.go). net/http would need several times as much CPU.
package bench
