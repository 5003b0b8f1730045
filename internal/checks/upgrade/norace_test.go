//go:build !race

package main

var raceFlags, raceSuffix = []string(nil), ""
