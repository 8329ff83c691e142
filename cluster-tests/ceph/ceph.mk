.PHONY: ceph-test
ceph-test: ## test backups, restores and recoveries against Ceph's S3 server (needs radosgw, ceph-mon and ceph-osd)
	$(TEST) ./cluster-tests/ceph -ceph
