//go:build !unix

package main

import (
	"errors"
	"io"
)

var errNotUnix = errors.New("redlock-chaos attack requires a Unix system, such as Linux")

func runAttack(_ []string, _, stderr io.Writer) int { return report(stderr, errNotUnix) }

func guardAttack(_ []string, stderr io.Writer) int { return report(stderr, errNotUnix) }
