package cli

import (
	"regexp"
	"slices"
	"strings"
)

// Causes collects what is wrong with nodes, and lists the nodes that have the same cause together. The zero value is empty.
type Causes struct{ groups []causeGroup }

type causeGroup struct {
	nodes []string
	// first is the cause of the first node, and shared is that cause without the node's address.
	first, shared string
}

// dialedAddress matches the address in a connection error, which differs between nodes that have the same problem.
var dialedAddress = regexp.MustCompile(`\b(dial (?:tcp|unix)) \S+:`)

// Add records the cause for a node. It ignores an empty cause. node is empty if the cause concerns no particular node.
func (c *Causes) Add(node, cause string) {
	shared := dialedAddress.ReplaceAllString(cause, "$1:")
	at := slices.IndexFunc(c.groups, func(g causeGroup) bool { return g.shared == shared && g.nodes[0] != "" })
	switch {
	case cause == "":
	case at >= 0 && node != "":
		c.groups[at].nodes = append(c.groups[at].nodes, node)
	default:
		c.groups = append(c.groups, causeGroup{[]string{node}, cause, shared})
	}
}

// Lines returns one text per cause, such as "a:6379, b:6379: no append-only file".
func (c *Causes) Lines() []string {
	lines := make([]string, len(c.groups))
	for i, g := range c.groups {
		switch {
		case g.nodes[0] == "":
			lines[i] = g.first
		case len(g.nodes) == 1:
			lines[i] = g.nodes[0] + ": " + g.first
		default:
			lines[i] = strings.Join(g.nodes, ", ") + ": " + g.shared
		}
	}
	return lines
}

// String returns the lines, each with a line ending.
func (c *Causes) String() string {
	return strings.Join(append(c.Lines(), ""), "\n")
}
