package fence

import (
	"fmt"
	"strconv"
	"strings"
)

// A Dialect is the SQL dialect of a database. Those here differ in their placeholders, in how they insert a row unless
// it exists, and in how they lock a row that is read.
type Dialect int

const (
	// PostgreSQL has placeholders like $1.
	PostgreSQL Dialect = iota + 1
	// MySQL, and MariaDB, have placeholders like ?.
	MySQL
	// SQLite has placeholders like ?. It must be version 3.24 or newer.
	SQLite
	// Oracle has placeholders like :1. Its statements were never run: no test of this project has such a database.
	Oracle
	// SQLServer has placeholders like @p1. Its statements were never run either.
	SQLServer
)

// quotesNames is the flag that Quoted adds to a Dialect.
const quotesNames Dialect = 1 << 16

// Quoted returns a dialect that puts quotes around all names of tables and columns, and escapes the quotes in them. Use it for names
// that need quotes, such as "Account" and "paidAt" in PostgreSQL, or a reserved word:
//
//	fence.NewColumn(fence.PostgreSQL.Quoted(), "Account", "id", "fenceToken")
//
// Pass the names without quotes, and spell them as the database stores them: with quotes, case matters in PostgreSQL and Oracle. The
// first dot in a table's name separates the schema. Without Quoted, only plain names are accepted, and go into the SQL unchanged.
func (d Dialect) Quoted() Dialect { return d | quotesNames }

// database returns d without the flag of Quoted. Compare only its result with the constants.
func (d Dialect) database() Dialect { return d &^ quotesNames }

// String returns the database's name.
func (d Dialect) String() string {
	switch d.database() {
	case PostgreSQL:
		return "PostgreSQL"
	case MySQL:
		return "MySQL"
	case SQLite:
		return "SQLite"
	case Oracle:
		return "Oracle"
	case SQLServer:
		return "SQL Server"
	}
	return "Dialect(" + strconv.Itoa(int(d)) + ")"
}

func (d Dialect) validate() error {
	if d.database() < PostgreSQL || d.database() > SQLServer {
		return fmt.Errorf("%v is not a dialect of this package", d)
	}
	return nil
}

// Placeholder returns the placeholder of the n-th argument of a statement, counted from 1.
func (d Dialect) Placeholder(n int) string {
	switch d.database() {
	case PostgreSQL:
		return "$" + strconv.Itoa(n)
	case Oracle:
		return ":" + strconv.Itoa(n)
	case SQLServer:
		return "@p" + strconv.Itoa(n)
	}
	return "?"
}

// locking returns the end of a SELECT that must return the newest committed row, regardless of the transaction's
// snapshot, and lock it.
func (d Dialect) locking() string {
	switch d.database() {
	case PostgreSQL, MySQL, Oracle:
		return " FOR UPDATE"
	}
	return "" // SQLite locks the whole database; SQL Server reads committed rows anyway
}

// resourceColumn returns the name of the column for the resource. It needs quotes in Oracle, where it is a reserved
// word.
func (d Dialect) resourceColumn() string {
	if d.database() == Oracle {
		return `"RESOURCE"`
	}
	return "resource"
}

// exists reports whether err says that the row to insert exists. In Oracle two statements may both find that there is
// none, and one of them then fails. A transaction can go on after that.
func (d Dialect) exists(err error) bool {
	return d.database() == Oracle && strings.Contains(err.Error(), "ORA-00001")
}

// insert returns a statement that adds a row for a resource unless there is one, with token 0, which means that no
// token was admitted yet. All arguments of the statement are the resource; args is how many there are.
func (d Dialect) insert(table string) (statement string, args int) {
	into := "INSERT INTO " + table + " (" + d.resourceColumn() + ", token) "
	const missing = "WHERE NOT EXISTS (SELECT 1 FROM "
	first, second := d.Placeholder(1), d.Placeholder(2)
	switch d.database() {
	case MySQL:
		return into + "VALUES (?, 0) ON DUPLICATE KEY UPDATE resource = resource", 1
	case Oracle:
		return into + "SELECT " + first + ", 0 FROM DUAL " + missing + table + ` WHERE "RESOURCE" = ` + second + ")", 2
	case SQLServer:
		return into + "SELECT " + first + ", 0 " + missing + table + " WITH (UPDLOCK, HOLDLOCK) WHERE resource = " + second + ")", 2
	}
	return into + "VALUES (" + first + ", 0) ON CONFLICT (resource) DO NOTHING", 1
}

// create returns the statement that creates the table of tokens. Its resource names are compared byte by byte.
func (d Dialect) create(table string) string {
	kind, number, unique, ifMissing := "VARCHAR", "BIGINT", "PRIMARY KEY", "IF NOT EXISTS "
	switch d.database() {
	case MySQL:
		kind = "VARBINARY"
	case SQLite:
		kind, number = "TEXT", "INTEGER"
	case Oracle:
		kind, number, ifMissing = "VARCHAR2", "NUMBER(16)", ""
	case SQLServer:
		kind, ifMissing = "NVARCHAR", ""
	}
	text := fmt.Sprintf("%s(%d)", kind, MaxResourceBytes)
	switch d.database() {
	case SQLite:
		text = kind
	case SQLServer:
		text += " COLLATE Latin1_General_BIN2"
		unique += " NONCLUSTERED" // the key of a clustered index has at most 900 bytes
	}
	statement := fmt.Sprintf("CREATE TABLE %s%s (%s %s NOT NULL %s, token %s NOT NULL)",
		ifMissing, table, d.resourceColumn(), text, unique, number)
	if d.database() == PostgreSQL {
		// Of several who create it at once, all but one fail in spite of IF NOT EXISTS, with one of three errors. By then the
		// table exists. If it does not, something else has its name, and the second attempt fails for that reason.
		quote := "$$"
		for strings.Contains(statement, quote) { // a quoted name must not end the block
			quote = "$x" + quote[1:]
		}
		return "DO " + quote + " BEGIN " + statement + "; EXCEPTION WHEN unique_violation OR duplicate_table OR duplicate_object THEN " +
			statement + "; END " + quote
	}
	return statement
}
