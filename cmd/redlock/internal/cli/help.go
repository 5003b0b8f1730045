package cli

// A Help is the documentation of one command, apart from its flags and arguments, which have struct tags. Both --help and
// docs/reference/commands.md are generated from it. Texts are plain, with a blank line between paragraphs.
type Help struct {
	// Examples are command lines.
	Examples []string
	// About is what a user has to know before running the command. It should fit in a few lines.
	About string
	// Details are the rules for special cases. They are only in the reference.
	Details string
	// Exits lists the exit codes whose meaning is particular to the command.
	Exits []Exit
	// JSON describes the output with --json. It is only in the reference.
	JSON []Output
}

// An Exit is an exit code, or a range of them, and its meaning.
type Exit struct{ Code, Meaning string }

// An Output describes one kind of JSON document.
type Output struct {
	// When introduces the document if it is not simply the command's result on standard output.
	When string
	// Document is a value of the type that is encoded.
	Document any
	// Fields describes every field. A key is a path such as "nodes[].error", or the end of several paths, such as ".count".
	Fields map[string]string
}

// GuardStates describes the JSON field "guard", which several commands print.
const GuardStates = `State of the restart guard: "voting" (the node grants locks), "never-voted" (it is new, or has restarted ` +
	`without its data), "restarted", "data-lost" (it has crashed, evicted keys, or was flushed or replaced) or "unknown".`
