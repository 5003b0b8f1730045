package quorum

import (
	"regexp"
	"slices"
	"strings"
)

// JoinNodeErrors is like [errors.Join], but the text of the result is one line, in which [*NodeError] values that have the
// same cause are listed together:
//
//	nodes a:6379, b:6379: dial tcp: connect: connection refused; node c:6379: LOADING Redis is loading the dataset in memory
func JoinNodeErrors(errs ...error) error {
	errs = slices.DeleteFunc(slices.Clone(errs), func(err error) bool { return err == nil })
	if len(errs) == 0 {
		return nil
	}
	return &nodeListError{errs}
}

type nodeListError struct{ errs []error }

func (e *nodeListError) Unwrap() []error { return e.errs }

func (e *nodeListError) Error() string {
	var parts []string
	nodes := make(map[string][]string) // by cause
	position := make(map[string]int)   // in parts, by cause
	for _, err := range e.errs {
		node, is := err.(*NodeError) //nolint:errorlint // the text of a wrapper around a NodeError must not get lost
		if !is || node.Err == nil {
			parts = append(parts, err.Error())
			continue
		}
		cause := sharedCause(node.Err)
		if nodes[cause] = append(nodes[cause], node.Node); len(nodes[cause]) == 1 {
			position[cause] = len(parts)
			parts = append(parts, node.Error())
			continue
		}
		parts[position[cause]] = "nodes " + strings.Join(nodes[cause], ", ") + ": " + cause
	}
	return strings.Join(parts, "; ")
}

// nodeDetails matches the parts of an error that differ between nodes with the same problem: the addresses in an error of
// package net, and the time that a connection attempt has taken so far.
var nodeDetails = regexp.MustCompile(`\b((?:dial|read|write) (?:tcp|unix))[46]? \S+(:)|(has not finished) after \S+(,)`)

// sharedCause returns the text of a node's error without the details that are specific to that node.
func sharedCause(err error) string {
	text := strings.TrimPrefix(err.Error(), ErrSuspended.Error()+": ")
	return nodeDetails.ReplaceAllString(text, "$1$2$3$4")
}
