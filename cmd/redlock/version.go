package main

import "github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"

type versionCmd struct{ cli.JSONFlag }

// Describe returns the documentation of the command.
func (versionCmd) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock version",
		},
		JSON: []cli.Output{
			{Document: cli.Build{}, Fields: versionFields},
		},
	}
}

var versionFields = map[string]string{
	"version":  "Version of the module.",
	"revision": "The commit, if it is known.",
	"modified": "Whether the build had uncommitted changes.",
	"go":       "Version of Go.",
	"platform": "Operating system and architecture.",
}

// Run prints the build information.
func (c versionCmd) Run(env *cli.Env) error {
	return c.Print(env.Stdout, cli.CurrentBuild())
}
