package operator

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/quorumlock/quorumlock/quorum"
)

// OtherDatabases reads from INFO keyspace which other databases of the server have keys.
func (s *Server) OtherDatabases(ctx context.Context) (quorum.OtherDatabases, error) {
	client := s.client()
	defer func() { _ = client.Close() }() // a failure to close does not affect the result
	info, err := client.Info(ctx, "keyspace").Result()
	if err != nil {
		return quorum.OtherDatabases{}, s.Failure(err)
	}
	return s.otherDatabases(infoFields(info)), nil
}

// otherDatabases evaluates the keyspace section of INFO, which has a field such as "db5:keys=3,expires=0" per database.
func (s *Server) otherDatabases(info map[string]string) quorum.OtherDatabases {
	others := quorum.OtherDatabases{Own: s.Options.DB}
	for field, value := range info {
		suffix, isDatabase := strings.CutPrefix(field, "db")
		db, err := strconv.Atoi(suffix)
		if isDatabase && err == nil && db >= 0 && db != others.Own && keyCount(value) > 0 {
			others.Used = append(others.Used, quorum.Database{Number: db, URL: s.DatabaseURL(db)})
		}
	}
	slices.SortFunc(others.Used, func(a, b quorum.Database) int { return a.Number - b.Number })
	return others
}

// keyCount returns the number of keys in a field of the keyspace section, or 0.
func keyCount(field string) int { return int(number(attributes(field)["keys"], math.MaxInt)) }
