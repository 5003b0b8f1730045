#!/bin/bash
# Locks with plain SET NX and logs each event. redlock-chaos run --client ./worker.sh checks the events.

log() { echo "{\"time\":\"$(date +%s.%N)\",\"event\":\"$1\",\"lock\":\"$lock\"}"; }
lock=${CHAOS_LOCKS%%,*}

while sleep 0.05; do
	[[ $(redis-cli -u "$REDIS_URL" set "$lock" "$$" nx px "$CHAOS_TTL_MS" 2>/dev/null) == OK ]] || continue
	log granted
	sleep 0.1 # the work
	log released
	redis-cli -u "$REDIS_URL" eval "return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1])" 1 "$lock" "$$" &>/dev/null
done
