# Describes the deb and rpm packages. `make packages` sets the variables. STAGE is a directory with the
# contents of the tarball.
name: holdfast
version: ${VERSION}
version_schema: none
release: 1
arch: ${PACKAGE_ARCH}
section: database
maintainer: The Holdfast authors <holdfast-db@users.noreply.github.com>
homepage: https://github.com/holdfast-db/holdfast
license: Apache-2.0
description: |-
  distributed key-value store with a Consul-compatible API
  Holdfast replicates writes with Raft among the voters at a home site. Each
  remote site has a full read replica, which keeps serving reads while the
  site is cut off. Consul's KV clients work with it.
recommends: [ca-certificates]
contents:
  - {src: "${STAGE}/holdfast", dst: /usr/bin/holdfast, expand: true}
  - {src: "${STAGE}/holdfast.service", dst: /usr/lib/systemd/system/holdfast.service, expand: true}
  - {src: "${STAGE}/holdfast-proxy.service", dst: /usr/lib/systemd/system/holdfast-proxy.service, expand: true}
  - {src: "${STAGE}/holdfast.yaml", dst: /etc/holdfast/holdfast.yaml, type: config|noreplace, packager: rpm, expand: true}
  # postinstall copies this file to /etc. As a conffile, it would make dpkg ask a question whenever the default changes.
  - {src: "${STAGE}/holdfast.yaml", dst: /usr/share/holdfast/holdfast.yaml, packager: deb, expand: true}
  - {dst: /etc/holdfast, type: dir, packager: deb, file_info: {mode: 0755}}
  - {src: "${STAGE}/man/*", dst: /usr/share/man/man1/, expand: true}
  - {src: "${STAGE}/monitoring/*", dst: /usr/share/holdfast/, expand: true}
  # The same layout as in the tarball, so that relative links work.
  - {src: "${STAGE}/docs", dst: /usr/share/doc/holdfast/docs, type: tree, expand: true}
  - {src: "${STAGE}/*.md", dst: /usr/share/doc/holdfast/, expand: true}
  - {src: "${STAGE}/LICENSE", dst: /usr/share/doc/holdfast/LICENSE, expand: true}
  - {src: "${STAGE}/LICENSE", dst: /usr/share/doc/holdfast/copyright, expand: true}
  - {src: "${STAGE}/completion/holdfast.bash", dst: /usr/share/bash-completion/completions/holdfast, expand: true}
  - {src: "${STAGE}/completion/holdfast.fish", dst: /usr/share/fish/vendor_completions.d/holdfast.fish, expand: true}
  - {src: "${STAGE}/completion/holdfast.zsh", dst: /usr/share/zsh/vendor-completions/_holdfast, packager: deb, expand: true}
  - {src: "${STAGE}/completion/holdfast.zsh", dst: /usr/share/zsh/site-functions/_holdfast, packager: rpm, expand: true}
scripts:
  postinstall: deploy/packages/scripts/postinstall
  preremove: deploy/packages/scripts/preremove
  postremove: deploy/packages/scripts/postremove
overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [/usr/sbin/useradd]}
rpm:
  buildhost: holdfast
