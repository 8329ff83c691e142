version: 2
updates:
  - package-ecosystem: gomod
    directories: [/, /cluster-tests/page, /cluster-tests/peers/clients]
    schedule:
      interval: weekly
    ignore:
      - dependency-name: github.com/hashicorp/raft # the node relies on the behaviour of v1.7.3
      - dependency-name: golang.org/x/exp # later versions of apidiff break loadAPI in cluster-tests/compat
    groups:
      libraries:
        patterns: ["*"]
        # Holdfast reads the private file formats of these; see CONTRIBUTING.md.
        exclude-patterns: [go.etcd.io/bbolt, github.com/hashicorp/raft-*]
  - package-ecosystem: gomod
    directories: [/deploy/tools/kubecheck, /deploy/tools/release]
    schedule:
      interval: weekly
    groups:
      tools:
        patterns: ["*"]
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
