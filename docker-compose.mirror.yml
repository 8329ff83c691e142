# An example for a remote site that must accept writes while it is cut off. Each site is a separate cluster.
# East owns the prefix east/, home owns all other keys, and each mirrors the keys of the other. For brevity,
# each cluster has one voter; docker-compose.yml shows three.
#
#   docker compose -f docker-compose.mirror.yml up -d --build
#   docker network disconnect holdfast-mirror-wan holdfast-mirror-east
#   curl -X PUT -d 17 http://127.0.0.1:8511/v1/kv/east/stock       write in the east, cut off
#   docker network connect holdfast-mirror-wan holdfast-mirror-east
#   curl http://127.0.0.1:8510/v1/kv/east/stock?raw                read at home
#
# The environment variables are the same as in docker-compose.yml, except that HOLDFAST_PORT_HOME and
# HOLDFAST_PORT_EAST set the ports.

x-image: &image
  image: ${HOLDFAST_IMAGE:-holdfast:local}

# These containers each start a mirror job on the east cluster, and exit. Jobs are persistent, so on later
# starts they report that the job already exists.
x-job: &job
  <<: *image
  environment:
    HOLDFAST_HTTP_ADDR: ${HOLDFAST_PREFIX:-holdfast-mirror}-east:8500
  networks: [east-site]
  healthcheck:
    disable: true
  depends_on:
    home:
      condition: service_healthy
    east:
      condition: service_healthy

services:
  home:
    <<: *image
    # Only this service builds the image, because parallel builds of one tag can fail with "already exists".
    build: .
    container_name: ${HOLDFAST_PREFIX:-holdfast-mirror}-home
    restart: unless-stopped
    command:
      - agent
      - --insecure
      - --node=home
      - --site=home
      - --home
      - --role=voter
      - --bootstrap-expect=1
      - --advertise-raft=${HOLDFAST_PREFIX:-holdfast-mirror}-home:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast-mirror}-home:8500
    ports: ["127.0.0.1:${HOLDFAST_PORT_HOME:-8510}:8500"]
    networks: [home-site, wan]
    volumes: ["home:/data"]

  east:
    <<: *image
    container_name: ${HOLDFAST_PREFIX:-holdfast-mirror}-east
    restart: unless-stopped
    command:
      - agent
      - --insecure
      - --node=east
      - --site=east
      - --home
      - --role=voter
      - --bootstrap-expect=1
      - --advertise-raft=${HOLDFAST_PREFIX:-holdfast-mirror}-east:8300
      - --advertise-http=${HOLDFAST_PREFIX:-holdfast-mirror}-east:8500
    ports: ["127.0.0.1:${HOLDFAST_PORT_EAST:-8511}:8500"]
    networks: [east-site, wan]
    volumes: ["east:/data"]

  to-home:
    <<: *job
    command: [copy, mirror, east/, --id=to-home, "--to=http://${HOLDFAST_PREFIX:-holdfast-mirror}-home:8500"]

  from-home:
    <<: *job
    command: [copy, mirror, "", --all, --except=east/, --forward, --id=from-home, "--from=http://${HOLDFAST_PREFIX:-holdfast-mirror}-home:8500"]

networks:
  home-site:
    name: ${HOLDFAST_PREFIX:-holdfast-mirror}-home-site
  east-site:
    name: ${HOLDFAST_PREFIX:-holdfast-mirror}-east-site
  wan:
    name: ${HOLDFAST_PREFIX:-holdfast-mirror}-wan

volumes:
  home:
  east:
