// Package client is the Go client for Holdfast, a replicated key-value store whose HTTP API is
// compatible with Consul's KV API.
//
// An application imports only this package, and needs ten of its methods:
//
//   - [Client.Get] and [Client.List] read a key or a prefix, and return each key as a [Record].
//   - [Client.Put] and [Client.Delete] write a key. The option [CAS] makes them conditional.
//   - [Client.Txn] changes several keys atomically.
//   - [Client.Cache] keeps a prefix in memory, up to date and readable during an outage.
//   - [Client.Watch] calls a function for every change under a prefix.
//   - [Client.Lock] and [Client.Campaign] provide locks and leader election.
//   - [Client.Close] releases the client's connections.
//
// Create one [Client] and share it among goroutines:
//
//	c, err := client.New(client.Config{Addresses: []string{"n1:8500", "n2:8500", "n3:8500"}})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//
//	if _, _, err := c.Put(ctx, "app/color", []byte("green")); err != nil {
//		return err
//	}
//	rec, _, err := c.Get(ctx, "app/color")
//	if errors.Is(err, client.ErrKeyNotFound) {
//		// The key does not exist. No other error means that.
//	}
//
// Package [github.com/holdfast-db/holdfast/holdfasttest] starts a cluster for your tests.
//
// # Connecting to a secure cluster
//
// A cluster with TLS and ACLs needs its CA certificate, a token, and the addresses of its HTTPS
// ports. If [Config].TLS is set, the client uses plain HTTP only where an address says http:// or unix://.
//
//	tlsConfig, err := client.TLS{CAFile: "ca.pem"}.Config()
//	if err != nil {
//		return err
//	}
//	c, err := client.New(client.Config{
//		Addresses: []string{"https://n1:8500", "https://n2:8500", "https://n3:8500"},
//		TLS:       tlsConfig,
//		Token:     os.Getenv("HOLDFAST_TOKEN"),
//	})
//
// The client follows changes of the files in [TLS], and of [Config].TokenFile, so a rotation needs no restart.
//
// # Terms
//
// A cluster consists of nodes, also called servers. Voters run at the home site and replicate
// writes with Raft. Learners are read replicas, usually at remote sites. Both hold all data, while
// an edge holds only the keys of its site. Every node accepts both reads and writes.
//
// Each write that changes the store creates a new revision, as in etcd. Consul calls this number
// the index, and this package uses both words for it. The cluster keeps a history of recent
// revisions, and compacts older ones.
//
// Keys are UTF-8 strings. The client rejects a key or prefix that begins with a slash, because the
// HTTP API would drop the slash.
//
// # Consistency
//
// Read options select how fresh a result must be:
//
//   - [Consistent] makes the read linearizable.
//   - [Stale] reads the responding node's replica, however old it is, and works without a leader.
//   - [MaxStale] limits the age of the result.
//   - [MinIndex] waits until the node has reached a given revision.
//   - [AtRevision] reads the state at a past revision.
//
// Without any of these options, a voter returns the current state, as with [Consistent].
// A learner reads its own replica. In both cases the
// client ensures that the result includes everything that this Client has already written or read,
// even after it fails over to another node.
//
// Most methods also return a [Meta], which identifies the responding node and gives the revision
// and staleness of the result.
//
// # Failover and retries
//
// The client sends requests to one server until that server fails, and then moves on to the next.
// Most calls try each server once before they give up. [Client.Discover] extends the list of
// servers to the whole cluster. After a failover to another site, the client checks the earlier
// servers in its list every 15 seconds, and switches back when one of them is up to date.
//
// A server that has not accepted a connection within 0.65 seconds gives way to the first later one that
// has, so any number of dead hosts cost less than a second. It is tried again if the others fail.
// With a proxy or Config.HTTP, each server gets the whole timeout instead.
//
// The client keeps a connection while bytes move in either direction, and checks its addresses when none do. It
// leaves after a silence of 3.5 seconds, or of twice the time until a check succeeded if that is longer. A write
// stays for as long as its node answers the checks.
//
// A node sends heartbeats while it holds a request, so that works with a list of addresses, a DNS name for
// several nodes, and a TCP load balancer. Behind an HTTP proxy, only caches, watches and locks leave a hanging
// node before their timeout. The client also leaves a node that has lost its leader if another node has one.
//
// A read fails over whenever another server might succeed. A write fails over only if it certainly
// had no effect. If a write may have been applied, for example because the connection broke before
// the response arrived, the method returns [ErrOutcomeUnknown] or, rarely, a server-side
// failure such as [ErrPeer]. Pass [Once] or [IdempotencyKey] to let the client retry such a
// write safely.
//
// A refusal that concerns only one node or its site, such as that of an edge that does not hold the
// key, fails over for that request only.
//
// Caches, watches, locks and [Client.Follow] also leave a node that is cut off from the leader if
// another server is fresher. [Config].OnHealth reports when they are not up to date.
//
// [Client.Self], [Client.ReplicaStatus], [Client.Metrics] and [Client.Ready] describe the first
// server that responds, and do not fail over if that server returns an error.
//
// # Timeouts and errors
//
// Methods block until they have a result or their context is done. [Config].Timeout limits each
// attempt at one server, so use the context to limit a whole call. When the context is done, a
// method returns its cause (see [context.Cause]). If a write had already been sent, the error
// matches both the cause and [ErrOutcomeUnknown].
//
// An error response from a server is returned as an [*Error], which [errors.Is] matches with the
// sentinel errors of this package, such as [ErrKeyNotFound].
//
// Besides the errors that its documentation lists, any request can fail with an [*UnreachableError]
// if no server responds, with [ErrForbidden] if the ACL token or a site policy does not
// allow it, and with [ErrNoLeader] if it needs a leader and there is none. A failed
// condition, such as that of [CAS], is not an error: the method returns false.
//
// # Methods for operators
//
// Most other methods are for tools that manage a cluster. They cover ACLs ([Client.PutToken]),
// members and sites ([Client.Sites]), backups ([Client.SetBackup], [Client.Snapshot]), bulk transfers
// ([Client.Import], [Client.Export]), rollouts ([Client.StartRollout]) and mirrors ([Client.StartJob]).
// Package [command] defines many of their arguments and results.
package client
