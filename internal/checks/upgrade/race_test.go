//go:build race

package main

// The released client is built with the same race flag as this test, so that it reuses the cached standard library.
var raceFlags, raceSuffix = []string{"-race"}, "-race"
