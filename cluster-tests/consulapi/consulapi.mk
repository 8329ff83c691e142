# Included by tests.mk, after it has defined TEST and IN_MEMORY.

# Each test runs three voters, and some of Consul's tests allow only 250 ms of delay, so few run at once.
.PHONY: consul-test
consul-test: export TMPDIR := $(or $(TMPDIR),$(IN_MEMORY),/tmp)
consul-test: ## run the tests of Consul's Go client for keys, transactions, sessions and locks against three voters
	$(TEST) -parallel $(CPUS) ./cluster-tests/consulapi -upstream
