package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

var errDown = errors.New("the database is down")

func TestTableRegister_SendsExpectedSQLForMissingOlderOrNewerTokenRow(t *testing.T) {
	row := func(token int64) []any { return []any{token} }
	tests := map[string]struct {
		dialect fence.Dialect
		answers []any
		want    error // found by errors.Is; nil for success
		verbs   string
	}{
		"the row has an older token, or ours":       {fence.PostgreSQL, []any{int64(1)}, nil, "UPDATE"},
		"the row has a newer one":                   {fence.PostgreSQL, []any{int64(0), row(35)}, fence.ErrStale, "UPDATE SELECT"},
		"there is no row yet":                       {fence.PostgreSQL, []any{int64(0), nil, int64(1), int64(1)}, nil, "UPDATE SELECT INSERT UPDATE"},
		"a concurrent insert with an older token":   {fence.PostgreSQL, []any{int64(0), nil, int64(0), int64(1)}, nil, "UPDATE SELECT INSERT UPDATE"},
		"a concurrent insert with a newer token":    {fence.PostgreSQL, []any{int64(0), nil, int64(0), int64(0), row(35)}, fence.ErrStale, "UPDATE SELECT INSERT UPDATE SELECT"},
		"the row appears between UPDATE and SELECT": {fence.PostgreSQL, []any{int64(0), row(34), int64(1)}, nil, "UPDATE SELECT UPDATE"},
		"the row count of INSERT is not trusted":    {fence.MySQL, []any{int64(1), int64(0), row(35)}, fence.ErrStale, "INSERT UPDATE SELECT"},
		"MySQL does not count an unchanged row": {
			fence.MySQL, []any{int64(0), int64(0), row(34)}, nil, "INSERT UPDATE SELECT",
		},
		"a concurrent insert is an error in Oracle": {
			fence.Oracle, []any{int64(0), nil, errors.New("ORA-00001: unique constraint violated"), int64(1)}, nil, "UPDATE SELECT INSERT UPDATE",
		},
		"the update fails":             {fence.SQLite, []any{errDown}, errDown, "UPDATE"},
		"the select fails":             {fence.SQLite, []any{int64(0), errDown}, errDown, "UPDATE SELECT"},
		"the insert fails":             {fence.SQLite, []any{int64(0), nil, errDown}, errDown, "UPDATE SELECT INSERT"},
		"the token there is NULL":      {fence.SQLite, []any{int64(0), []any{nil}}, errAny, "UPDATE SELECT"},
		"the stored token is negative": {fence.SQLite, []any{int64(0), row(-1)}, errAny, "UPDATE SELECT"},
		"the update never matches": {
			fence.SQLite,
			[]any{int64(0), row(3), int64(0), row(3), int64(0), row(3), int64(0), row(3)},
			errAny,
			"UPDATE SELECT UPDATE SELECT UPDATE SELECT UPDATE SELECT",
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			stub := &sqlStub{answers: tc.answers}
			table, err := fence.NewTable(stub.open(t), tc.dialect, "fence")
			testkit.Must(t, err)
			err = table.Register(t.Context(), "account 42", 34)
			if ok := errors.Is(err, tc.want) || tc.want == errAny && err != nil && !errors.Is(err, fence.ErrStale); !ok { //nolint:errorlint // errAny is a marker in this table
				t.Errorf("error %v, want %v", err, tc.want)
			}
			if got := stub.verbs(); got != tc.verbs || len(stub.answers) > 0 {
				t.Errorf("asked %s, want %s", got, tc.verbs)
			}
		})
	}
}

// errAny stands for any error that is not an ErrStale.
var errAny = errors.New("any error")

// verbs returns the first word of each statement that the stub got.
func (s *sqlStub) verbs() string {
	var verbs []string
	for _, a := range s.asked {
		verb, _, _ := strings.Cut(a.statement, " ")
		verbs = append(verbs, verb)
	}
	return strings.Join(verbs, " ")
}

func TestInTx_CommitsOnSuccessAndOtherwiseRollsBack(t *testing.T) {
	tests := map[string]struct {
		answers []any
		do      error
		token   uint64
		want    error
		verbs   string
	}{
		"written":          {[]any{int64(1), nil}, nil, 34, nil, "UPDATE COMMIT"},
		"do fails":         {[]any{int64(1), nil}, errDown, 34, errDown, "UPDATE ROLLBACK"},
		"stale":            {[]any{int64(0), []any{int64(35)}, nil}, nil, 34, fence.ErrStale, "UPDATE SELECT ROLLBACK"},
		"the commit fails": {[]any{int64(1), errDown}, nil, 34, errDown, "UPDATE COMMIT"},
		"no token":         {nil, nil, 0, fence.ErrBadToken, ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			stub := &sqlStub{answers: tc.answers}
			table, err := fence.NewTable(stub.open(t), fence.PostgreSQL, "fence")
			testkit.Must(t, err)
			err = table.InTx(t.Context(), "account 42", tc.token, func(context.Context, *sql.Tx) error { return tc.do })
			if !errors.Is(err, tc.want) || stub.verbs() != tc.verbs {
				t.Errorf("error %v after %s, want %v after %s", err, stub.verbs(), tc.want, tc.verbs)
			}
		})
	}
}

// Canceling the context while the callback runs must not roll the transaction back, because that would unlock the row too
// early.
func TestInTx_CommitsIfContextIsCanceledDuringCallback(t *testing.T) {
	stub := &sqlStub{answers: []any{int64(1), nil}}
	table, err := fence.NewTable(stub.open(t), fence.PostgreSQL, "fence")
	testkit.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	err = table.InTx(ctx, "account 42", 34, func(context.Context, *sql.Tx) error { cancel(); return nil })
	if want := "UPDATE COMMIT"; err != nil || stub.verbs() != want {
		t.Errorf("error %v after %s, want nil after %s", err, stub.verbs(), want)
	}
}

func TestInTx_SkipsCallbackIfContextIsCanceledBefore(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	stub := &sqlStub{answers: []any{func() any { cancel(); return int64(1) }, nil}}
	table, err := fence.NewTable(stub.open(t), fence.PostgreSQL, "fence")
	testkit.Must(t, err)
	err = table.InTx(ctx, "account 42", 34, func(context.Context, *sql.Tx) error {
		t.Error("the callback ran although the context was already canceled")
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("error %v, want %v", err, context.Canceled)
	}
}

// This test compares every statement of every SQL dialect with a golden file, because no test runs against Oracle or SQL
// Server. The example pausedholder runs the statements of the other dialects.
func TestStatements_MatchGoldenFile(t *testing.T) {
	var got strings.Builder
	for _, dialect := range []fence.Dialect{fence.PostgreSQL, fence.MySQL, fence.SQLite, fence.Oracle, fence.SQLServer} {
		stub := &sqlStub{answers: []any{int64(0), nil, int64(1), int64(1), int64(1), int64(1), int64(1)}}
		if dialect == fence.MySQL { // begins with the INSERT
			stub.answers = stub.answers[2:]
		}
		db := stub.open(t)
		table, err := fence.NewTable(db, dialect, "app.fence")
		testkit.Must(t, err)
		column, err := fence.NewColumn(dialect, "accounts", "id", "fence")
		testkit.Must(t, err)
		if err := errors.Join(
			table.Register(t.Context(), "account 42", 34),
			table.Forget(t.Context(), "account 42"),
			column.Register(t.Context(), db, 42, 34),
			column.Update(t.Context(), db, 42, 34, fence.Values{"owner": "ann", "balance": 7}),
		); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&got, "-- %v\n%s\n", dialect, table.DDL())
		for _, a := range stub.asked {
			fmt.Fprintf(&got, "%s %v\n", a.statement, a.args)
		}
		fmt.Fprintf(&got, "%s, %s\n\n", column.Assign(2), column.Admits(4))
	}
	doctest.Golden(t, "testdata/statements.golden", got.String())
}

// Table and column names are inserted into SQL text, so anything but a plain identifier must be rejected to prevent SQL
// injection.
func TestIdentifiers_MustBePlainSQLNames(t *testing.T) {
	bad := []string{
		"", " ", "a b", "a;", "a--", "a'", `"a"`, "`a`", "[a]", "a)", "1a", "a.b.c", ".a", "a.", "a\n", "a\x00", "ä", "a*",
		"a=1", "fence SET x=1", strings.Repeat("a", 64),
	}
	good := []string{"a", "_a", "A1_b", strings.Repeat("a", 63)}
	db := (&sqlStub{}).open(t)
	try := func(table, key, column, updated string) []error {
		_, err := fence.NewTable(db, fence.SQLite, table)
		_, err2 := fence.NewColumn(fence.SQLite, table, "id", "fence")
		_, err3 := fence.NewColumn(fence.SQLite, "accounts", key, "fence")
		_, err4 := fence.NewColumn(fence.SQLite, "accounts", "id", column)
		return []error{err, err2, err3, err4, update(t, updated)}
	}
	for _, name := range bad {
		for i, err := range try(name, name, name, name) {
			if err == nil {
				t.Errorf("%q was accepted as an identifier by call %d, want an error", name, i)
			}
		}
	}
	for _, name := range good {
		if err := errors.Join(try(name, name, name, name)...); err != nil {
			t.Errorf("%q was rejected as an identifier: %v", name, err)
		}
	}
	testkit.Must(t, errors.Join(try("app.fence", "id", "fence", "x")...))
	for i, err := range try("fence", "a.id", "a.fence", "a.x")[2:] {
		if err == nil {
			t.Errorf("a column name with a dot was accepted by call %d, want an error", i)
		}
	}
	if err := update(t, "FENCE"); err == nil {
		t.Error("Update accepted a value for the token column, want an error")
	}
}

func TestIdentifiers_MustStartWithLetterInOracle(t *testing.T) {
	db := (&sqlStub{}).open(t)
	for _, name := range []string{"_fence", "app._fence"} {
		if _, err := fence.NewTable(db, fence.Oracle, name); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("table %s: %v, want an error that names it", name, err)
		}
		if _, err := fence.NewTable(db, fence.PostgreSQL, name); err != nil {
			t.Errorf("table %s elsewhere: %v", name, err)
		}
	}
	column, err := fence.NewColumn(fence.Oracle, "accounts", "id", "fence")
	testkit.Must(t, err)
	if err := column.Update(t.Context(), db, 42, 34, fence.Values{"_x": 1}); err == nil || !strings.Contains(err.Error(), "_x") {
		t.Errorf("column _x: %v, want an error that names it", err)
	}
	if _, err := fence.NewColumn(fence.Oracle, "accounts", "id", "_fence"); err == nil {
		t.Error("column _fence was accepted")
	}
}

func TestQuoted_EscapesNamesOrRefusesThem(t *testing.T) {
	const odd = "a\"`]?"
	for _, tc := range []struct {
		dialect    fence.Dialect
		name, want string // want is empty for an error
	}{
		{fence.PostgreSQL, odd, "\"a\"\"`]?\" <= $1"},
		{fence.MySQL, odd, "`a\"``]?` <= ?"},
		{fence.SQLite, odd, "`a\"``]?` <= ?"},
		{fence.SQLServer, odd, "[a\"`]]?] <= @p1"},
		{fence.Oracle, "_a", `"_a" <= :1`},
		{fence.Oracle, odd, ""},
		{fence.PostgreSQL, strings.Repeat("ä", 32), ""},
		{fence.MySQL, "", ""},
		{fence.MySQL, "a\x00", ""},
		{fence.MySQL, "a\xbf", ""},
	} {
		got := ""
		column, err := fence.NewColumn(tc.dialect.Quoted(), "app.Account", "key", tc.name)
		if err == nil {
			got = column.Admits(1)
		}
		if got != tc.want {
			t.Errorf("%v, column %q: condition %q and error %v, want %q", tc.dialect, tc.name, got, err, tc.want)
		}
	}
}

// A token is read back only until the column has held one of its size.
func TestColumn_ReadsLargeTokenBack(t *testing.T) {
	const token = 1798288496184321
	for name, tc := range map[string]struct {
		answers []any
		fails   bool
		verbs   string
	}{
		"the column holds the token": {[]any{int64(1), []any{int64(token)}, int64(1), int64(1)}, false, "UPDATE SELECT UPDATE UPDATE"},
		"the column clips the token": {[]any{int64(1), []any{int64(1<<31 - 1)}}, true, "UPDATE SELECT"},
	} {
		stub := &sqlStub{answers: tc.answers}
		db := stub.open(t)
		column, err := fence.NewColumn(fence.MySQL, "accounts", "id", "fence")
		testkit.Must(t, err)
		if err = column.Update(t.Context(), db, 42, token, fence.Values{"x": 1}); err == nil {
			err = column.Update(t.Context(), db, 42, token+1, fence.Values{"x": 2})
		}
		if (err != nil) != tc.fails || stub.verbs() != tc.verbs {
			t.Errorf("%s: error %v after %s, want an error: %v, after %s", name, err, stub.verbs(), tc.fails, tc.verbs)
		}
	}
}

// update sets one column, on a database that accepts everything.
func update(t *testing.T, name string) error {
	t.Helper()
	stub := &sqlStub{answers: []any{int64(1)}}
	column, err := fence.NewColumn(fence.SQLite, "accounts", "id", "fence")
	testkit.Must(t, err)
	return column.Update(t.Context(), stub.open(t), 42, 34, fence.Values{name: 1})
}

func TestNewTableAndNewColumn_ReportAllInvalidArguments(t *testing.T) {
	_, table := fence.NewTable(nil, 0, "a b")
	_, column := fence.NewColumn(9, "a b", "c d", "e f")
	for _, tc := range []struct {
		err  error
		want []string
	}{
		{table, []string{"Dialect(0)", `"a b"`, "nil"}},
		{column, []string{"Dialect(9)", `"a b"`, `"c d"`, `"e f"`}},
	} {
		if tc.err == nil || slices.ContainsFunc(tc.want, func(part string) bool { return !strings.Contains(tc.err.Error(), part) }) {
			t.Errorf("error %v, want one with all of %q", tc.err, tc.want)
		}
	}
}

func TestColumn_ReportsWhyNoRowWasUpdated(t *testing.T) {
	tests := map[string]struct {
		answers []any
		want    error
	}{
		"a newer token":                         {[]any{int64(0), []any{int64(35)}}, fence.ErrStale},
		"no such row":                           {[]any{int64(0), nil}, sql.ErrNoRows},
		"the database is down":                  {[]any{errDown}, errDown},
		"no row updated despite an equal token": {[]any{int64(0), []any{int64(34)}}, errAny},
	}
	for name, tc := range tests {
		for what, call := range map[string]func(c *fence.Column, db *sql.DB) error{
			"Register": func(c *fence.Column, db *sql.DB) error { return c.Register(t.Context(), db, 42, 34) },
			"Update": func(c *fence.Column, db *sql.DB) error {
				return c.Update(t.Context(), db, 42, 34, fence.Values{"x": 1})
			},
		} {
			t.Run(what+": "+name, func(t *testing.T) {
				stub := &sqlStub{answers: slices.Clone(tc.answers)}
				column, err := fence.NewColumn(fence.PostgreSQL, "accounts", "id", "fence")
				testkit.Must(t, err)
				err = call(column, stub.open(t))
				if ok := errors.Is(err, tc.want) || tc.want == errAny && err != nil && !errors.Is(err, fence.ErrStale); !ok { //nolint:errorlint // errAny is a marker in this table
					t.Errorf("error %v, want %v", err, tc.want)
				}
			})
		}
	}
}
