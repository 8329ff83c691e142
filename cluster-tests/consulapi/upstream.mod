// `make consul-test` builds the tests of Consul's package api from this file. After changing a version, run:
//
//	go list -modfile upstream.mod -mod mod -deps -test github.com/hashicorp/consul/api
module consulapi/upstream

go 1.26.0

require (
	github.com/hashicorp/consul/api v1.34.1
	github.com/hashicorp/consul/sdk v0.17.2
)
