# Three sites on one machine: home has three voters, and east and west have one learner each. Every site has
# its own network, and the network `wan` connects them.
#
#   make compose                          (or, without Go: docker compose up -d --build)
#   curl -X PUT -d hello http://127.0.0.1:8500/v1/kv/greeting      write at home
#   curl http://127.0.0.1:8503/v1/kv/greeting?raw                  read in the east
#
# The nodes have no authentication (--insecure), so their ports are published only on 127.0.0.1.
#
# To cut east off, and to reconnect it:
#
#   docker network disconnect holdfast-wan holdfast-e1
#   docker network connect    holdfast-wan holdfast-e1
#
# Nodes address each other by container name. Docker resolves container names on every attached network, even
# after a reconnect, which drops service names.
#
# docker-compose.edges.yml adds edges.
#
# To encrypt all connections between nodes:
#
#   export HOLDFAST_TLS=auto HOLDFAST_TLS_SECRET=$(openssl rand -hex 32)
#
# Environment variables: HOLDFAST_IMAGE selects an existing image (add --no-build), HOLDFAST_PREFIX sets the
# prefix of container and network names, and HOLDFAST_PORT_N1 to HOLDFAST_PORT_W1 set the published ports.

x-node: &node
  image: ${HOLDFAST_IMAGE:-holdfast:local}
  restart: unless-stopped
  environment:
    HOLDFAST_TLS: ${HOLDFAST_TLS:-}
    HOLDFAST_TLS_SECRET: ${HOLDFAST_TLS_SECRET:-}
  # A leader transfers leadership before it exits. Stopping takes this long only if no other voter can take
  # over.
  stop_grace_period: 20s
  healthcheck:
    test: ["CMD", "/bin/holdfast", "status", "--ready"]
    interval: 2s
    timeout: 3s
    retries: 5
    start_period: 20s

services:
  n1:
    <<: *node
    # Only this service builds the image, because parallel builds of one tag can fail with "already exists".
    build: .
    container_name: ${HOLDFAST_PREFIX:-holdfast}-n1
    command:
      - agent
      - --insecure
      - --node=n1
      - --site=home
      - --home
      - --role=voter
      - --bootstrap-expect=3
      - --advertise-raft=${HOLDFAST_PREFIX:-holdfast}-n1:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast}-n1:8500
      - --join=${HOLDFAST_PREFIX:-holdfast}-n2:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n3:8300
    ports: ["127.0.0.1:${HOLDFAST_PORT_N1:-8500}:8500"]
    networks: [home, wan]
    volumes: ["n1:/data"]

  n2:
    <<: *node
    container_name: ${HOLDFAST_PREFIX:-holdfast}-n2
    command:
      - agent
      - --insecure
      - --node=n2
      - --site=home
      - --home
      - --role=voter
      - --bootstrap-expect=3
      - --advertise-raft=${HOLDFAST_PREFIX:-holdfast}-n2:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast}-n2:8500
      - --join=${HOLDFAST_PREFIX:-holdfast}-n1:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n3:8300
    ports: ["127.0.0.1:${HOLDFAST_PORT_N2:-8501}:8500"]
    networks: [home, wan]
    volumes: ["n2:/data"]

  n3:
    <<: *node
    container_name: ${HOLDFAST_PREFIX:-holdfast}-n3
    command:
      - agent
      - --insecure
      - --node=n3
      - --site=home
      - --home
      - --role=voter
      - --bootstrap-expect=3
      - --advertise-raft=${HOLDFAST_PREFIX:-holdfast}-n3:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast}-n3:8500
      - --join=${HOLDFAST_PREFIX:-holdfast}-n1:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n2:8300
    ports: ["127.0.0.1:${HOLDFAST_PORT_N3:-8502}:8500"]
    networks: [home, wan]
    volumes: ["n3:/data"]

  e1:
    <<: *node
    container_name: ${HOLDFAST_PREFIX:-holdfast}-e1
    command:
      - agent
      - --insecure
      - --node=e1
      - --site=east
      - --role=learner
      - --advertise-raft=${HOLDFAST_PREFIX:-holdfast}-e1:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast}-e1:8500
      - --join=${HOLDFAST_PREFIX:-holdfast}-n1:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n2:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n3:8300
    ports: ["127.0.0.1:${HOLDFAST_PORT_E1:-8503}:8500"]
    networks: [east, wan]
    volumes: ["e1:/data"]

  w1:
    <<: *node
    container_name: ${HOLDFAST_PREFIX:-holdfast}-w1
    command:
      - agent
      - --insecure
      - --node=w1
      - --site=west
      - --role=learner
      - --advertise-raft=${HOLDFAST_PREFIX:-holdfast}-w1:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast}-w1:8500
      - --join=${HOLDFAST_PREFIX:-holdfast}-n1:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n2:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n3:8300
    ports: ["127.0.0.1:${HOLDFAST_PORT_W1:-8504}:8500"]
    networks: [west, wan]
    volumes: ["w1:/data"]

networks:
  home:
    name: ${HOLDFAST_PREFIX:-holdfast}-home
  east:
    name: ${HOLDFAST_PREFIX:-holdfast}-east
  west:
    name: ${HOLDFAST_PREFIX:-holdfast}-west
  wan:
    name: ${HOLDFAST_PREFIX:-holdfast}-wan

volumes:
  n1:
  n2:
  n3:
  e1:
  w1:
