package quorum

import (
	"fmt"
	"strconv"
	"strings"
)

// OtherDatabases lists the databases of a node's server that have keys but are not the node's own database. A lock in one
// database does not exclude a lock with the same name in another. Keys in another database may therefore mean that the
// node's URL lacks the database number that existing clients lock in.
type OtherDatabases struct {
	// Own is the number of the node's database.
	Own int
	// Used has the other databases that have keys, in ascending order.
	Used []Database
}

// A Database is one of the numbered databases of a server.
type Database struct {
	Number int
	// URL is the node's URL with this database number, without credentials.
	URL string
}

// Warning returns the three parts of a warning about the other databases: what was found, the risk, and the fix. All three
// are empty if no other database has keys.
func (o OtherDatabases) Warning() (found, risk, fix string) {
	if len(o.Used) == 0 {
		return "", "", ""
	}
	var numbers, urls []string
	for _, d := range o.Used {
		numbers, urls = append(numbers, strconv.Itoa(d.Number)), append(urls, d.URL)
	}
	used, there := "database "+numbers[0]+" also has", "database "+numbers[0]
	if last := len(numbers) - 1; last > 0 {
		used, there = "databases "+strings.Join(numbers[:last], ", ")+" and "+numbers[last]+" also have", "one of them"
	}
	return fmt.Sprintf("locks go to database %d, but %s keys", o.Own, used),
		"two clients can hold the same lock if they use different databases",
		fmt.Sprintf("if existing clients lock in %s, put its number into the node's URL: %s", there, strings.Join(urls, " or "))
}
