# There are two ways to build the image:
#
#   docker build --pull --build-arg COMMIT=$(git rev-parse HEAD) -t holdfast .
#       compiles the sources in this directory, and needs only Docker.
#
#   docker build --target prebuilt -t holdfast -f Dockerfile bin/image
#       packages an existing static Linux binary. The build context must contain the
#       file `holdfast` and an empty directory `data`. No base image is needed, so
#       this works without a registry. The image has no public CA certificates, so
#       mount them at /etc/ssl/certs to reach S3 over HTTPS.
#
# Builders without BuildKit run every stage before the target. So `prebuilt` comes before the compile stage,
# and its COPY patterns also match some files in the source tree, which keeps that unused stage from failing
# in a build from source.

# This tag follows the newest patch of the Go version in go.mod. --pull replaces an older image in the cache.
ARG GO_VERSION=1.27

# Settings that both images share. They have no shell. The one binary is the server, the command line (`docker
# exec NAME holdfast status`) and the health check.
FROM scratch AS base
# HOLDFAST_CONTAINER makes all interfaces the default listen address, and lets the health check reach the node
# without a client port. See docs/operate/containers.md.
ENV HOLDFAST_DEFAULT_DATA_DIR=/data \
    HOLDFAST_CONTAINER=1
EXPOSE 8500 8300
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=2s --timeout=3s --start-period=20s --retries=5 \
    CMD ["/bin/holdfast", "status", "--ready"]
ENTRYPOINT ["/bin/holdfast"]
CMD ["agent"]

FROM base AS prebuilt
COPY [gh]o[l.]* /bin/
# A named volume inherits the owner of the directory that it is mounted on.
COPY --chown=65532:65532 d[ao][tc][as] /data
COPY --chown=65532:65532 d[ao][tc][as] /tmp
USER 65532:65532
VOLUME /data

FROM golang:${GO_VERSION} AS build
WORKDIR /src
# Download modules in a separate layer, so that editing code does not download them again.
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# The version and commit to embed. Without VERSION, the binary keeps its default.
ARG VERSION
ARG COMMIT
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -tags nomsgpack \
        -ldflags "-s -w ${VERSION:+-X main.version=${VERSION}} ${COMMIT:+-X main.commit=${COMMIT}}" -o /out/holdfast ./cmd/holdfast \
    && mkdir /out/data

FROM base
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/holdfast /bin/holdfast
COPY --from=build --chown=65532:65532 /out/data /data
COPY --from=build --chown=65532:65532 /out/data /tmp
USER 65532:65532
VOLUME /data
