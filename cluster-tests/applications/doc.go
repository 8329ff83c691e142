// Package applications measures failover as applications see it, for each client, route to the cluster and
// fault. Run it with make failover-test.
package applications
