// Package connect turns flags, environment variables and the settings file into Redis clients and Lockers.
//
// A node is one of the independent Redis servers that vote on locks, and the fleet is the set of all nodes. The data server is
// the Redis deployment that stores cached values and tasks. Errors about invalid URLs never contain passwords.
package connect
