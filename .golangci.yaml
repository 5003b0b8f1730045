# golangci-lint v2; `make lint` runs it over each module, `make fmt` applies its formatter.
#
# A linter is listed because it finds mistakes that matter here. Those that one would expect and
# does not find are named at the end of the list, with the reason.
version: "2"

issues:
  max-issues-per-linter: 0 # all of them at once
  max-same-issues: 0

formatters:
  enable:
    - gofumpt

linters:
  default: none
  enable:
    # Mistakes.
    - copyloopvar
    - durationcheck # time.Second * time.Second, in a library about deadlines
    - errcheck
    - errorlint # wrapped errors need errors.Is and errors.As
    - fatcontext
    - govet
    - ineffassign
    - makezero
    - nilerr
    - reassign
    - staticcheck
    - unparam
    - unused
    - wastedassign

    # Rules of the house.
    - depguard
    - errname
    - forbidigo
    - funlen
    - gochecknoinits
    - gocyclo
    - nolintlint
    - revive
    - usetesting

    # Plain and current Go.
    - gocritic
    - misspell
    - modernize
    - predeclared
    - unconvert
    - usestdlibvars
    - whitespace

    # Left out on purpose:
    #   containedctx     a Lease hands out the context that ends with it, so it has to keep it
    #   contextcheck     what was begun is undone after the caller's context ended, on a context of its own
    #   err113           a text made where the error arises says more than one more sentinel
    #   exhaustive       a switch may name the cases it treats and leave the rest to the line after it
    #   gochecknoglobals sentinel errors and embedded scripts are globals
    #   lll              gofumpt and readers cope; long lines are mostly error texts
    #   wrapcheck        errors between our own packages need no further wrapping
    #   testpackage      tests of unexported parts live beside them

  settings:
    depguard:
      rules:
        tests-use-the-standard-library:
          files: [$test]
          deny:
            - pkg: github.com/stretchr/testify
              desc: assertion libraries end up in the go.sum of everyone who imports the package; use testing
            - pkg: gotest.tools
              desc: assertion libraries end up in the go.sum of everyone who imports the package; use testing
            - pkg: github.com/onsi
              desc: assertion libraries end up in the go.sum of everyone who imports the package; use testing
        testing-stays-out-of-programs:
          files: ["!$test", "!**/quorum/quorumtest/*.go", "!**/quorum/quorumtest/testkit/*.go", "!**/redlock/fence/fencetest/*.go", "!**/redlock/redlocktest/*.go", "!**/redlock/internal/layer/layertest/*.go", "!**/redlock/internal/locktest/*.go", "!**/redlock/internal/redisscript/scripttest/*.go", "!**/cmd/redlock/internal/clitest/*.go", "!**/internal/checks/checkouttest/*.go", "!**/examples/internal/ticktrial/*.go", "!**/internal/conntest/*.go", "!**/internal/doctest/*.go", "!**/internal/sim/exceptions/*.go", "!**/internal/sim/seeds/*.go"]
          deny:
            - pkg: testing
              desc: it adds flags to every program; only packages that are for tests alone may
    forbidigo:
      forbid:
        - pattern: ^(fmt\.Print.*|print|println)$
          msg: a library does not write to its user's terminal
    funlen:
      lines: 60
      statements: -1 # lines are what a reader sees
      ignore-comments: true
    gocyclo:
      min-complexity: 15
    gocritic:
      enabled-tags: [diagnostic, style, performance]
      disabled-checks:
        - builtinShadow # predeclared looks for it
        - initClause # a counter moves on a line of its own
        - hugeParam # values that nobody can change behind one's back are worth a copy
        - rangeValCopy # the same, in a loop
        - unnamedResult # the types and the comment say what is returned
        - whyNoLint # nolintlint asks for the reason
    govet:
      enable-all: true
      disable:
        - fieldalignment # fields stand in the order in which they are explained
        - shadow # an err in an inner scope is plain Go
    modernize:
      disable:
        - slicesclip # append(s[:n:n], x) shows where it is written that it copies
    nolintlint:
      require-explanation: true
      require-specific: true
    predeclared:
      ignore: [real] # as in "the real connection"; nobody here computes with complex numbers
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: deep-exit
        - name: dot-imports
        - name: early-return
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: exported
          arguments:
            - disableStutteringCheck # names of the API are chosen in review
            - disableChecksOnConstants # the values of one type are explained together, as a list
        - name: if-return
        - name: import-shadowing
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: superfluous-else
        - name: unexported-return
        - name: unreachable-code
        - name: unused-parameter
        - name: var-declaration
        - name: var-naming

    staticcheck:
      checks:
        - all
        - -QF1001 # De Morgan's law: the form that reads better is taken
        - -QF1008 # an embedded field is named where that says more
        - -ST1000 # this and the next four: revive looks at comments and names
        - -ST1003
        - -ST1020
        - -ST1021
        - -ST1022

  exclusions:
    rules:
      - path: _test\.go$
        linters: [funlen, gocyclo] # a table of cases is long and still simple
      - path: _test\.go$
        linters: [unparam] # a helper says what varies between tests, even if today's all agree
      - path: _test\.go$
        linters: [errcheck] # what a test tidies up at its end is not what it tests
        source: \.(Close|Release|UnlockContext)\(
      - path: ^examples/
        linters: [errcheck] # the programs of the guides show the lock, and leave out errors that they could only ignore
        source: defer [\w.]+\.(Close|Release)\(|fmt\.Fprint
      - path: ^examples/
        linters: [gocritic, revive] # a small program ends with log.Fatal
        text: exitAfterDefer|deep-exit
      - path: ^benchmarks/names\.go$
        linters: [revive] # each alias is described where its type is
        text: exported
      - path: ^(cmd|internal/checks/mutants|examples)/
        linters: [forbidigo] # a command writes to its user's terminal
      - path: example.*_test\.go$
        linters: [gocritic] # an Example ends with log.Fatal, and stops where the user's own code would go on
        text: exitAfterDefer|unnecessaryDefer
      - path: _test\.go$
        linters: [forbidigo] # an Example prints what it shows
