.PHONY: failover-test
failover-test: bin/peers/etcd bin/peers/etcdclient ## measure failover with each client, route and fault (needs root); FAULT=frozen runs one, DOCS=docs updates the manual
	$(TEST) -v $(if $(FAULT),-run 'Failover/$(FAULT)') ./cluster-tests/applications -failover $(CURDIR)/bin/failover-test $(if $(DOCS),-docs $(abspath $(DOCS)))
