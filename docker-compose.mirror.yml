# A remote site that must write while it is cut off. Each site is a cluster of its
# own: the east owns east/, home owns the rest, and each has a mirror of the other's.
# For brevity each has one voter; docker-compose.yml shows three.
#
#   docker compose -f docker-compose.mirror.yml up -d --build
#   docker network disconnect holdfast-mirror-wan holdfast-mirror-east
#   curl -X PUT -d 17 http://127.0.0.1:8511/v1/kv/east/stock       write in the east, cut off
#   docker network connect holdfast-mirror-wan holdfast-mirror-east
#   curl http://127.0.0.1:8510/v1/kv/east/stock?raw                read at home
#
# Settings from the environment are as in docker-compose.yml, with the ports in
# HOLDFAST_PORT_HOME and HOLDFAST_PORT_EAST.

x-image: &image
  image: ${HOLDFAST_IMAGE:-holdfast:local}
  build: .

# These have the east start a job, and end. The east keeps its jobs, so at a later
# start they say that the job is there already.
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
    container_name: ${HOLDFAST_PREFIX:-holdfast-mirror}-home
    restart: unless-stopped
    command:
      - agent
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
    command: [mirror, east/, --id=to-home, "--to=http://${HOLDFAST_PREFIX:-holdfast-mirror}-home:8500"]

  from-home:
    <<: *job
    command: [mirror, "", --except=east/, --forward, --id=from-home, "--from=http://${HOLDFAST_PREFIX:-holdfast-mirror}-home:8500"]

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
