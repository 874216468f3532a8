# The same image as "make image" writes without an engine: a static program and three empty directories.
#
#   podman build -t localhost/pyro-cluster:devel .
ARG GO_VERSION=1.27
ARG VERSION=0.11.0.dev0

FROM --platform=$BUILDPLATFORM docker.io/library/golang:${GO_VERSION} AS build
ARG TARGETARCH
ARG VERSION
WORKDIR /src
# The program needs the module at the top alone.
ENV GOWORK=off
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 GOOS=linux GOARCH=${TARGETARCH} \
    go build -trimpath -buildvcs=false -ldflags "-s -w -X main.version=${VERSION}" -o /pyro-cluster ./cmd/pyro-cluster
RUN mkdir -p /empty /top/tmp && chmod 1777 /top/tmp

FROM scratch
ARG VERSION
LABEL org.opencontainers.image.title="pyro-cluster" \
      org.opencontainers.image.description="Highly available object broker, compatible with Pyro5" \
      org.opencontainers.image.source="https://github.com/pyro-cluster/pyro-cluster" \
      org.opencontainers.image.licenses="MIT" \
      org.opencontainers.image.version="${VERSION}"
COPY --from=build --chown=0:0 --chmod=0755 /pyro-cluster /pyro-cluster
COPY --from=build /top/ /
# Docker and Podman give a new volume the owner of the directory over which it is mounted.
COPY --from=build --chown=65532:65532 /empty /data
COPY --from=build --chown=65532:65532 /empty /backups
# A number, so that Kubernetes can tell that it is not root.
USER 65532:65532
WORKDIR /
# clients, their broadcasts, the other nodes, probes and metrics
EXPOSE 9090/tcp 9091/udp 9092/tcp 9093/tcp
ENTRYPOINT ["/pyro-cluster"]
