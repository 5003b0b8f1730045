# A primary, two replicas and three Sentinels on 127.0.0.1, as README.md shows: docker compose up -d
#
# For development only: in production, the servers and the Sentinels are spread over three machines.

x-container: &container
  image: ${REDIS_IMAGE:-docker.io/library/redis:7}
  network_mode: service:network

x-server: &server
  <<: *container
  command:
    - /bin/sh
    - -c
    - >-
      exec redis-server --port $$PORT --requirepass example --masterauth example --save ''
      --maxmemory-policy noeviction --repl-backlog-size 64mb --repl-diskless-sync-delay 0
      $${PRIMARY:+--replicaof 127.0.0.1 $$PRIMARY}
  healthcheck: # succeeds on a primary, and on a replica that has loaded its data
    test: case $$(REDISCLI_AUTH=example redis-cli -p $$PORT role) in master* | *connected*) ;; *) exit 1 ;; esac
    interval: 1s
    retries: 120

x-sentinel: &sentinel
  <<: *container
  command:
    - /bin/sh
    - -c
    - |
      # Sentinel stores its state in this file, so a restart must not overwrite it.
      [ -f sentinel.conf ] || echo "port $$PORT
      requirepass example
      sentinel monitor locks 127.0.0.1 ${REDIS1_PORT:-7101} 2
      sentinel auth-pass locks example
      sentinel down-after-milliseconds locks 5000
      sentinel failover-timeout locks 10000" > sentinel.conf
      exec redis-server sentinel.conf --sentinel
  depends_on:
    redis2: {condition: service_healthy}
    redis3: {condition: service_healthy}

services:
  # Sentinels tell clients the addresses at which they themselves reach the servers. All containers therefore share the network
  # of this idle one, so that each server has the same address for the Sentinels and for programs on your machine.
  network:
    image: ${REDIS_IMAGE:-docker.io/library/redis:7}
    command: [/bin/sh]
    stdin_open: true
    stop_signal: SIGKILL
    ports:
      - 127.0.0.1:${REDIS1_PORT:-7101}:${REDIS1_PORT:-7101}
      - 127.0.0.1:${REDIS2_PORT:-7102}:${REDIS2_PORT:-7102}
      - 127.0.0.1:${REDIS3_PORT:-7103}:${REDIS3_PORT:-7103}
      - 127.0.0.1:${SENTINEL1_PORT:-7201}:${SENTINEL1_PORT:-7201}
      - 127.0.0.1:${SENTINEL2_PORT:-7202}:${SENTINEL2_PORT:-7202}
      - 127.0.0.1:${SENTINEL3_PORT:-7203}:${SENTINEL3_PORT:-7203}

  redis1:
    <<: *server
    environment: {PORT: "${REDIS1_PORT:-7101}"}
  redis2:
    <<: *server
    environment: {PORT: "${REDIS2_PORT:-7102}", PRIMARY: "${REDIS1_PORT:-7101}"}
    depends_on: [redis1]
  redis3:
    <<: *server
    environment: {PORT: "${REDIS3_PORT:-7103}", PRIMARY: "${REDIS1_PORT:-7101}"}
    depends_on: [redis1]

  sentinel1:
    <<: *sentinel
    environment: {PORT: "${SENTINEL1_PORT:-7201}"}
  sentinel2:
    <<: *sentinel
    environment: {PORT: "${SENTINEL2_PORT:-7202}"}
  sentinel3:
    <<: *sentinel
    environment: {PORT: "${SENTINEL3_PORT:-7203}"}
