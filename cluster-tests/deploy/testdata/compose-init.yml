# Nodes that run from the directories that holdfast init has written. See TestComposeInit.
x-node: &node
  image: ${HOLDFAST_IMAGE}
  command: [agent, --config, /etc/holdfast/holdfast.yaml]
  read_only: true
  mem_limit: 128m

services:
  n1:
    <<: *node
    container_name: ${HOLDFAST_PREFIX}-n1
    hostname: n1
    volumes: ["n1-config:/etc/holdfast", "n1:/data"]
  n2:
    <<: *node
    container_name: ${HOLDFAST_PREFIX}-n2
    hostname: n2
    volumes: ["n2-config:/etc/holdfast", "n2:/data"]
  n3:
    <<: *node
    container_name: ${HOLDFAST_PREFIX}-n3
    hostname: n3
    volumes: ["n3-config:/etc/holdfast", "n3:/data"]
    # This range excludes the container itself.
    environment: {HOLDFAST_ALLOW_CLIENTS: 192.0.2.0/24}
  e1:
    <<: *node
    container_name: ${HOLDFAST_PREFIX}-e1
    hostname: e1
    volumes: ["e1-config:/etc/holdfast", "e1:/data"]
  s1:
    <<: *node
    container_name: ${HOLDFAST_PREFIX}-s1
    hostname: s1
    volumes: ["s1-config:/etc/holdfast", "s1:/data"]

volumes:
  n1:
  n1-config:
  n2:
  n2-config:
  n3:
  n3-config:
  e1:
  e1-config:
  s1:
  s1-config:
