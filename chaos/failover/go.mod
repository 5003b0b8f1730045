module github.com/quorumlock/quorumlock/chaos/failover

go 1.26.0

toolchain go1.26.8

require (
	github.com/bsm/redislock v0.10.0
	github.com/go-redsync/redsync/v4 v4.18.0
	github.com/quorumlock/quorumlock v0.0.0-20261230071339-ebf5a2d157b9
	github.com/redis/go-redis/v9 v9.24.1
)

require (
	github.com/anishathalye/porcupine v1.3.1 // indirect
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	go.uber.org/atomic v1.12.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

// The trials test the checkout.
replace github.com/quorumlock/quorumlock => ../..
