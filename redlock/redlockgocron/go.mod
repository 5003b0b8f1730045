module github.com/quorumlock/quorumlock/redlock/redlockgocron

go 1.26.0

toolchain go1.26.8

require (
	github.com/go-co-op/gocron/v2 v2.23.2
	github.com/google/uuid v1.6.0
	github.com/quorumlock/quorumlock v0.0.0-20261230071339-ebf5a2d157b9
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/jonboulle/clockwork v0.5.0 // indirect
	github.com/redis/go-redis/v9 v9.24.1 // indirect
	github.com/robfig/cron/v3 v3.0.1 // indirect
	go.uber.org/atomic v1.12.0 // indirect
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

// Only for a checkout: the version above is what other programs get.
replace github.com/quorumlock/quorumlock => ../..
