# The command redlock in an image. From the root of a checkout:
#
#   docker build -t redlock -f cmd/redlock/Dockerfile .
#   docker run redlock doctor --nodes 10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379
#
# Without arguments it is the gateway. The file environment sets REDLOCK_NODES and REDLOCK_DATA, as in
# examples/serve/redlock.service, and the folder gateway has the files users, cert.pem and key.pem, as in docs/gateway.md:
#
#   sudo chown -R 65532 gateway
#   docker run --env-file environment -e REDLOCK_MAX_TTL=30s -v ./gateway:/gateway:ro -e REDLOCK_USERS=/gateway/users \
#     -e REDLOCK_TLS_CERT=/gateway/cert.pem -e REDLOCK_TLS_KEY=/gateway/key.pem -p 6380:6380 redlock
#
# Mount the folder, not each file: the gateway follows its files, but a container does not see that a mounted file was
# replaced, nor on Kubernetes one with subPath. The command runs as user 65532, who must be able to read all mounted files: with mode 0600 they must belong to
# that user, hence the chown. On Kubernetes, set fsGroup: 65532 instead.
#
# The image has no other programs. To run yours under a lock, put the command into its image, and begin there with
# redlock run NAME --:
#
#   COPY --from=redlock /redlock /usr/local/bin/
#
# For rediss:// URLs it has the public certificate authorities. For your own authority, add
# -v ./ca.pem:/ca.pem:ro -e SSL_CERT_FILE=/ca.pem
FROM docker.io/library/golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
ENV GOWORK=off CGO_ENABLED=0
RUN go mod download
COPY . .
RUN go build -trimpath -o /redlock ./cmd/redlock

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /redlock /redlock
USER 65532:65532
ENV REDLOCK_LISTEN=0.0.0.0:6380 REDLOCK_HTTP=0.0.0.0:6381
EXPOSE 6380 6381
# SIGTERM lets clients of the gateway have their last answers, for --drain (10s): give it longer than that.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/redlock"]
CMD ["serve"]
