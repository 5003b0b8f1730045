package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"The shell: bash, zsh or fish."`
}

// Describe returns the documentation of the command.
func (completionCmd) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"source <(redlock completion bash)     # in ~/.bashrc",
			"source <(redlock completion zsh)      # in ~/.zshrc, after compinit",
			"redlock completion fish | source      # in ~/.config/fish/config.fish",
		},
	}
}

// Run prints the completion script for the chosen shell.
func (c completionCmd) Run(env *cli.Env, parsed *kong.Context) error {
	points := completionPoints(parsed.Model.Node, "")
	script := map[string]func([]completionPoint) string{"bash": bashCompletion, "zsh": zshCompletion, "fish": fishCompletion}[c.Shell]
	_, err := io.WriteString(env.Stdout, script(points))
	return err
}

// A completionPoint is a position on the command line, such as after "redlock queue", with the words that may follow.
type completionPoint struct {
	// path lists the commands that lead to this position, each preceded by a space, such as " queue list".
	path string
	// words are the subcommands and argument values that may follow.
	words []word
	flags []word
}

// A word is one completion candidate with its description.
type word struct {
	text, help string
	// takesValue is true for a flag that needs a value.
	takesValue bool
}

// completionPoints returns the completion point after command, followed by those of all its subcommands.
func completionPoints(command *kong.Node, path string) []completionPoint {
	here := completionPoint{path: path}
	for _, flags := range command.AllFlags(true) {
		for _, flag := range flags {
			here.flags = append(here.flags, word{"--" + flag.Name, firstSentence(flag.Help), !flag.IsBool()})
		}
	}
	for _, argument := range command.Positional {
		if argument.Enum != "" {
			for _, value := range argument.EnumSlice() {
				here.words = append(here.words, word{text: value})
			}
		}
	}
	var below []completionPoint
	for _, child := range command.Children {
		if !child.Hidden {
			here.words = append(here.words, word{text: child.Name, help: firstSentence(child.Help)})
			below = append(below, completionPoints(child, path+" "+child.Name)...)
		}
	}
	return append([]completionPoint{here}, below...)
}

// firstSentence returns the first sentence of a help text.
func firstSentence(help string) string {
	first, _, _ := strings.Cut(help, ". ")
	return strings.TrimSuffix(first, ".")
}

// shellQuote quotes text for a shell.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// paths returns the paths of all commands, quoted and joined.
func paths(points []completionPoint, separator string) string {
	var all []string
	for _, p := range points[1:] {
		all = append(all, shellQuote(p.path))
	}
	return strings.Join(all, separator)
}

func texts(words []word) string {
	all := make([]string, len(words))
	for i, w := range words {
		all[i] = w.text
	}
	return shellQuote(strings.Join(all, " "))
}

func bashCompletion(points []completionPoint) string {
	var b strings.Builder
	for _, p := range points {
		fmt.Fprintf(&b, "\t%s) words=%s flags=%s ;;\n", shellQuote(p.path), texts(p.words), texts(p.flags))
	}
	return fmt.Sprintf(`# Completion of redlock for bash.
_redlock() {
	local word=${COMP_WORDS[COMP_CWORD]} at= words= flags= i
	COMPREPLY=()
	for ((i = 1; i < COMP_CWORD; i++)); do
		if [[ ${COMP_WORDS[i]} == -- ]]; then # another program follows
			((i + 1 == COMP_CWORD)) && COMPREPLY=($(compgen -c -- "$word"))
			return 0
		fi
		case "$at ${COMP_WORDS[i]}" in
		%s) at+=" ${COMP_WORDS[i]}" ;;
		esac
	done
	case $at in
%s	esac
	[[ $word == -* ]] && words=$flags
	COMPREPLY=($(compgen -W "$words" -- "$word"))
}
complete -o default -F _redlock redlock
`, paths(points, " | "), b.String())
}

func zshCompletion(points []completionPoint) string {
	described := func(words []word) string {
		all := make([]string, len(words))
		for i, w := range words {
			all[i] = shellQuote(w.text + ":" + w.help)
		}
		return "(" + strings.Join(all, " ") + ")"
	}
	var b strings.Builder
	for _, p := range points {
		fmt.Fprintf(&b, "\t%s) known=%s flags=%s ;;\n", shellQuote(p.path), described(p.words), described(p.flags))
	}
	return fmt.Sprintf(`#compdef redlock
# Completion of redlock for zsh.
_redlock() {
	local at= i
	local -a known flags
	for ((i = 2; i < CURRENT; i++)); do
		if [[ $words[i] == -- ]]; then # another program follows
			shift $i words
			((CURRENT -= i))
			_normal
			return
		fi
		case "$at $words[i]" in
		%s) at+=" $words[i]" ;;
		esac
	done
	case $at in
%s	esac
	if [[ $words[CURRENT] == -* ]]; then
		_describe -o option flags
	elif (($#known)); then
		_describe command known
	else
		_files
	fi
}
if [[ $funcstack[1] == _redlock ]]; then _redlock "$@"; else compdef _redlock redlock; fi
`, strings.ReplaceAll(paths(points, " | "), " | ", "|"), b.String())
}

func fishCompletion(points []completionPoint) string {
	var b strings.Builder
	for _, p := range points {
		condition := shellQuote("__redlock_at " + `"` + p.path + `"`)
		for _, w := range p.words {
			fmt.Fprintf(&b, "complete -c redlock -n %s -f -a %s -d %s\n", condition, w.text, shellQuote(w.help))
		}
		for _, f := range p.flags {
			value := ""
			if f.takesValue {
				value = " -r"
			}
			fmt.Fprintf(&b, "complete -c redlock -n %s -l %s%s -d %s\n", condition, strings.TrimPrefix(f.text, "--"), value, shellQuote(f.help))
		}
	}
	return fmt.Sprintf(`# Completion of redlock for fish.
function __redlock_at --description 'Whether these commands, and no others, are before the cursor'
	set -l at ""
	for word in (commandline -opc)[2..-1]
		test "$word" = --; and return 1 # another program follows
		contains -- "$at $word" %s; and set at "$at $word"
	end
	test "$at" = "$argv[1]"
end
function __redlock_program --description 'Complete the program behind --'
	set -l words (commandline -opc)
	set -e words[1..(contains -i -- -- $words)]
	complete -C (string join ' ' -- $words (commandline -ct))
end
complete -c redlock -n 'contains -- -- (commandline -opc)' -f -a '(__redlock_program)'
%s`, paths(points, " "), b.String())
}
