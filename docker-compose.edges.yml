# An overlay for docker-compose.yml that adds three edges, which hold only config/ and shops/SITE/.
#
#   docker compose -f docker-compose.yml -f docker-compose.edges.yml up -d --build
#   curl -X PUT -d EUR http://127.0.0.1:8500/v1/kv/config/currency      write at home
#   curl http://127.0.0.1:8505/v1/kv/config/currency?raw                read in shop-1
#   docker exec holdfast-n1 /bin/holdfast nodes                         see who feeds whom
#
# The edges s1a and s1b of shop-1 listen for peers only on the site's own network, and Docker drops all packets
# from other networks to it, as a firewall would. One of them dials out to the voters over `wan`, and relays for
# the other.
#
# shop-2 has the edge s2a, which is on the network `wan` like a learner.
#
# In addition to the variables of docker-compose.yml, HOLDFAST_PORT_S1A, HOLDFAST_PORT_S1B and HOLDFAST_PORT_S2A set
# the published ports, and HOLDFAST_SHOP_NET sets the first three numbers of the addresses in shop-1.

x-edge: &edge
  image: ${HOLDFAST_IMAGE:-holdfast:local}
  restart: unless-stopped
  environment:
    HOLDFAST_TLS: ${HOLDFAST_TLS:-}
    HOLDFAST_TLS_SECRET: ${HOLDFAST_TLS_SECRET:-}
  # Without the policy, an edge would fetch all keys.
  depends_on:
    shop-policy:
      condition: service_completed_successfully

services:
  # This container sets the policy of the shops, and exits.
  shop-policy:
    image: ${HOLDFAST_IMAGE:-holdfast:local}
    command: [sites, set, "shop-*", --prefix=config/, "--prefix=shops/{site}/"]
    environment:
      HOLDFAST_HTTP_ADDR: ${HOLDFAST_PREFIX:-holdfast}-n1:8500
    networks: [home]
    healthcheck:
      disable: true
    depends_on:
      n1:
        condition: service_healthy

  s1a:
    <<: *edge
    container_name: ${HOLDFAST_PREFIX:-holdfast}-s1a
    command:
      - agent
      - --insecure
      - --node=s1a
      - --site=shop-1
      - --role=edge
      - --raft=${HOLDFAST_SHOP_NET:-10.213.1}.11:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast}-s1a:8500
      - --join=${HOLDFAST_PREFIX:-holdfast}-n1:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n2:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n3:8300
    ports: ["127.0.0.1:${HOLDFAST_PORT_S1A:-8505}:8500"]
    networks:
      shop-1:
        ipv4_address: ${HOLDFAST_SHOP_NET:-10.213.1}.11
      wan:
    volumes: ["s1a:/data"]

  s1b:
    <<: *edge
    container_name: ${HOLDFAST_PREFIX:-holdfast}-s1b
    command:
      - agent
      - --insecure
      - --node=s1b
      - --site=shop-1
      - --role=edge
      - --raft=${HOLDFAST_SHOP_NET:-10.213.1}.12:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast}-s1b:8500
      - --join=${HOLDFAST_PREFIX:-holdfast}-n1:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n2:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n3:8300
    ports: ["127.0.0.1:${HOLDFAST_PORT_S1B:-8506}:8500"]
    networks:
      shop-1:
        ipv4_address: ${HOLDFAST_SHOP_NET:-10.213.1}.12
      wan:
    volumes: ["s1b:/data"]

  s2a:
    <<: *edge
    container_name: ${HOLDFAST_PREFIX:-holdfast}-s2a
    command:
      - agent
      - --insecure
      - --node=s2a
      - --site=shop-2
      - --role=edge
      - --advertise-raft=${HOLDFAST_PREFIX:-holdfast}-s2a:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast}-s2a:8500
      - --join=${HOLDFAST_PREFIX:-holdfast}-n1:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n2:8300
      - --join=${HOLDFAST_PREFIX:-holdfast}-n3:8300
    ports: ["127.0.0.1:${HOLDFAST_PORT_S2A:-8507}:8500"]
    networks: [shop-2, wan]
    volumes: ["s2a:/data"]

networks:
  shop-1:
    name: ${HOLDFAST_PREFIX:-holdfast}-shop-1
    ipam:
      config:
        - subnet: ${HOLDFAST_SHOP_NET:-10.213.1}.0/24
  shop-2:
    name: ${HOLDFAST_PREFIX:-holdfast}-shop-2

volumes:
  s1a:
  s1b:
  s2a:
